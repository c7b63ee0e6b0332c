"""Finds out why a consumer group gets no messages.

`gather.py` asks the cluster and fills the types of `facts.py`. `judge.py` and `stalls.py` turn
these facts into the causes of `causes.py`, without I/O. `diagnose.py` is the entry point.
"""
