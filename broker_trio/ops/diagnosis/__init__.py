"""Finds out why a consumer group gets no messages.

`gather.py` asks the cluster and fills the types of `facts.py`. `judge.py` and `stalls.py` turn
these facts into the causes of `causes.py`, without I/O. `diagnose.py` is the entry point.

A *report* is a member's own description of its queues. A *stuck queue* has made no progress for
`stuck_s`, and a *queue's head* is the group's next message in it. broker/balance/ defines a group's
balance.
"""
