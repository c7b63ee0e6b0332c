"""Engines of the operator's toolkit: the command line, the console and the playbooks run them.

`views/` reads a cluster, `actions/` changes it, `doctor/` finds its problems, and `diagnosis/`
those of a consumer group. `connection/` connects a command to its cluster.

`ledger/` proves that no acknowledged message is lost, `drill/` breaks a cluster and measures its
recovery, and `lab/` boots a fleet of hosts on one machine. `install/` makes the Ansible collection
and new inventories.

Throughout these packages a "tree" is a result as plain dicts and lists, ready to print as JSON.
"""
