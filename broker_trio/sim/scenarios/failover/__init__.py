"""Simulates pairs with automatic failover (`takeover = "auto"`) under faults.

A *pair* is a master and its slave. The rules T1 to T13 of docs/internals/failover-rules.md say when
a replica takes over, or goes on without the other, by itself. Each scenario here is a list of
scripts of faults that test those rules, and run.py runs the one that the seed picks.
"""
