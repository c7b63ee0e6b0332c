"""Simulates machines with their disks, networks and clocks, in virtual time.

The fixtures of `broker_trio.testing` run real servers on them, and so do the scenarios in
tests/simulator. Equal seeds give equal runs.

A *node* is a simulated machine, and a `World` (world.py) has all nodes of a run. network.py defines
a cut link, media.py a disk's platter, and promises.py a cell of the table of guarantees.
"""
