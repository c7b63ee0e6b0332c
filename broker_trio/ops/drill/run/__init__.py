"""Conducts drills: breaks a cluster, watches it, heals it, and writes the report.

`session.py` is the entry. `preconditions.py` runs the safety checks, `observer.py` records the
effects of the conductor's steps, and `watchers.py` signals the states that the conductor waits for.
`local_cluster.py` breaks the processes of `broker-trio up`. `directories.py` keeps the records and
reports of all drills.
"""
