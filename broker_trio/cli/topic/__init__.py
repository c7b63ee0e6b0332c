"""`broker-trio topic`: `command.py` lists and describes topics, `changes.py` changes them."""
