"""Simulates pairs with automatic failover (`takeover = "auto"`) under faults.

The scenarios check the rules T1 to T13 of docs/internals/failover-rules.md.
"""
