"""Administers lite topics.

parents.py creates and lists; pages.py merges the brokers' lists; resets.py moves a group.
"""
