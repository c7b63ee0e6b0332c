"""Checks a cluster's guarantees by sending numbered messages and reading them back.

`write.py` sends them and `read.py` reads them back, each recording to a file of `file.py`. From
these files `evidence.py` collects the records, and `judge.py` finds lost, doubled and reordered
messages.
"""
