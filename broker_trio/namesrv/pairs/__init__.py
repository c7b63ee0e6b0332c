"""Keeps the record of each pair's master, and notes when masters ask."""
