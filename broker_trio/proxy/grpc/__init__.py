"""Serves gRPC calls over HTTP/2, with and without TLS, within the limits of `[grpc]`."""
