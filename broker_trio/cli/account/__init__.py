"""`broker-trio account` and `whoami`.

`command.py` shows accounts, `changes.py` changes them, `reports.py` shows would-be denials and
connections, and `files.py` reads lists of accounts and writes secrets.
"""
