"""Scenarios with gRPC proxies, whose clients speak HTTP/2 by `h2`."""
