"""Holds the brokers that a played command line lists."""

BROKERS = '{"brokers": [{"broker": "a", "role": "master"}, {"broker": "b", "role": "master"}]}'
