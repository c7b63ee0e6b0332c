"""Keeps the epoch record of each pair's master, and notes when masters ask."""
