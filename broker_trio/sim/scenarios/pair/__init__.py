"""The scenarios of pairs cause faults while clients work, and check that the guarantees hold.

run.py        the busy pair that all of them use
crashes.py    random faults of processes; disks.py, network.py, actions.py: of the rest
promises.py   one run for each guarantee; rules.py: one for each failover rule
"""
