"""Gives a pair one address that moves to the host of its master.

The *floating address* is that IP address.

holding.py   decides from the broker's status whether this host may have the address
keeper.py    the privileged process: asks the broker, and takes, announces and drops the address
listening.py lets the broker listen there, and puts the address into routes while the host has it
balancer.py  the alternative without a shared network: the address is a TCP load balancer's

Rule T11 in docs/internals/failover-rules.md says when a host may have the address.
"""
