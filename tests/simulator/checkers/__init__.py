"""Checks the history of a simulated run against the rules of tests/simulator/invariants.py."""
