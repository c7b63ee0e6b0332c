"""The scenarios of pairs cause faults while clients work, and check that the guarantees hold.

Here a pair is simulated, and an operator changes its roles.

run.py        the busy pair that all of them use
crashes.py    random faults of processes; disks.py, network.py, actions.py: of the rest
promises.py   one run for each guarantee; rules.py: one for each failover rule
"""
