"""Scenarios in which real clients use one feature, at a single broker and at a pair.

Most modules define a *workload*, clients that use the feature and check what they see, and run.py
runs it under faults.
"""
