"""A fleet of Debian hosts on one machine, for tests and drills of playbooks.

`plan.py`, `files.py` and `network.py` decide names, files and rules without touching the machine;
`machines.py` boots and ends hosts, `faults.py` breaks them. `holder.py`, `host.py` and `connect.py`
run by file name, in the lab's namespaces.

A *lab* is one such fleet, which `broker-trio lab` boots on this machine, the *controller*. Each
host is a systemd-nspawn container. The hosts are joined by a network bridge, and share a read-only
root file system, the *base*. That is the directory tree that debootstrap fills from the *recipe*,
the lists of packages and steps in base.py. The *lab's holder* is its process 1, and a host's
*leader* is that host's own process 1.
"""
