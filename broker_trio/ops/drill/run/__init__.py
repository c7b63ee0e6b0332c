"""Conducts drills: breaks a cluster, watches it, heals it, and writes the report.

A drill is a fault that an operator has injected on purpose, to measure the recovery. To *heal* is
to undo the fault. The *conductor* (ops/drill/conductor) takes the steps, such as killing the
master.

`session.py` is the entry. `preconditions.py` runs the safety checks, `observer.py` records the
effects of the conductor's steps, and `watchers.py` signals the states that the conductor waits for.
`local_cluster.py` breaks the processes of `broker-trio up`. `directories.py` keeps the records and
reports of all drills.
"""
