"""`broker-trio doctor`: finds the causes of problems, and the next command for each.

`host.py` and `local_servers.py` check this host, and `report.py` draws the findings. The checks of
a cluster are in `ops/doctor/`.
"""
