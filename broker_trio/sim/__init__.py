"""Simulates whole clusters in virtual time, breaks them on purpose, and checks their guarantees.

Developers run the simulator with `broker-trio sim` and from tests. A *scenario* is an async
function that starts servers and clients, injects faults, and raises if a guarantee is broken.

simulate.py runs a scenario in a `World` of machines (world.py) with simulated disks, networks and
clocks. cluster/ starts the real servers there, with clients; scenarios/ breaks them; checkers/
judge what the clients saw. Equal seeds give equal runs.

A name such as I1 or I19 is an invariant of docs/internals/promises-proved.md. T1, T2, … and
"failover rule 9" refer to docs/internals/failover-rules.md. A *planted bug* is one that a test puts
into a broker, to prove that the checkers would find it.
"""
