"""Simulated scenarios with proxies, which translate the calls of gRPC clients for the brokers.

The simulated clients speak HTTP/2 through the package `h2`.
"""
