"""Administers the transactions that their producers have not decided."""
