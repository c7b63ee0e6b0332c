"""Scenarios in which real clients use one feature, at a single broker and at a pair.

A *pair* is a master and its slave. Most modules define a *workload*, clients that use the feature
and check what they see, and run.py runs it under faults.
"""
