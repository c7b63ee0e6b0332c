"""Checks a cluster's guarantees by sending numbered messages and reading them back.

A *ledger* is the file in which a run records what it sent or read. Operators make ledgers with
`broker-trio ledger` while they break a cluster, and so does each drill.

A *writer* is one run that sends: `ledger write`, or a drill's test client. A *reading* is one run
of a *reader*, which reads the topic back. A *gap* is a time in which no send was acknowledged.

`write.py` sends the messages and `read.py` reads them back, each recording to a file of `file.py`.
From these files `evidence.py` collects the records, and `judge.py` finds lost, doubled and
reordered messages.
"""
