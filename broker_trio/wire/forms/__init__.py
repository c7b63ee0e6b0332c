"""Reads and writes frames that repeat an earlier one except for a few values."""
