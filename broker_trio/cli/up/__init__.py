"""`broker-trio up`: starts a cluster on this machine, one process for each server.

`plan.py` decides processes and ports, `hosts.py` their hosts, `children.py` starts and restarts
them, `run.py` is the loop around them, `pairs.py` watches masters and slaves, `view.py` prints.
"""
