"""Simulated scenarios with proxies, which translate the calls of gRPC clients for the brokers.

The simulated clients speak HTTP/2 through the package `h2`.

A *simple* consumer receives from the topic as a whole, and chooses the reservation. A *push*
consumer asks for its *assignment* of queues and receives from each, and the proxy renews its
reservations.
"""
