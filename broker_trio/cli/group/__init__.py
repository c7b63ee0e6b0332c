"""`broker-trio group`: `command.py` lists groups and their lag, `changes.py` changes them.

`why.py` prints the diagnosis of one group.
"""
