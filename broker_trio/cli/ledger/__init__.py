"""`broker-trio ledger`: `command.py` writes and reads numbered messages, `check.py` judges them.

ops/ledger/__init__.py defines ledger, writer and gap.
"""
