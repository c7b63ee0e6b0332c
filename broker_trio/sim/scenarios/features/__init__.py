"""Scenarios in which real clients use one feature, at a single broker and at a pair."""
