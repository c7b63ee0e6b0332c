"""Finds out why a consumer group gets no messages.

`gather.py` asks the cluster and fills the types of `facts.py`. `judge.py` and `stalls.py` turn
these facts into the causes of `causes.py`, without I/O. `diagnose.py` is the entry point.

A *report* is a member's own description of its queues. A queue is *stuck* after `stuck_s` without
progress, and its *head* is the group's next message in it. A *reservation* here is a popped message
without an ack. client/admin/offsets.py defines a group's balance.
"""
