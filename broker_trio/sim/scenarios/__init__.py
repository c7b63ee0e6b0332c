"""Simulated clusters under faults, each an async function of a World; see catalogue.py.

A *stall* is a cut that ends by itself. A group's *balance* is the brokers' count of its messages,
in which every stored message is under one state (done, waiting, filtered, skipped and so on).
"""
