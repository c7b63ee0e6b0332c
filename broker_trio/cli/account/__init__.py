"""`broker-trio account` and `whoami`.

`command.py` shows accounts, `changes.py` changes them, `reports.py` shows gaps and connections, and
`files.py` reads lists of accounts and writes secrets.
"""
