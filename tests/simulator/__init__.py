"""Breaks simulated clusters on purpose, and checks their guarantees.

Developers run it with `python -m tests.simulator` (command.py) and from tests. A *scenario* is an
async function that starts servers and clients, injects faults, and raises if a guarantee is broken.

broker_trio/sim has the simulated machines, disks, networks and clocks. cluster/ starts the real
servers there, with clients; scenarios/ breaks them; checkers/ judge what the clients saw.

A name such as I1 or I19 is an invariant of tests/simulator/invariants.py. T1, T2, … and
"failover rule 9" refer to docs/internals/failover-rules.md. A *planted bug* is one that a test puts
into a broker, to prove that the checkers would find it: a scenario calls its argument `plant` with
each broker, and the default, `sound`, puts none.

The *history* is the clients' record of a run, and a *checker* tests one invariant on it after the
run has ended.

A pair's modes A and B replicate asynchronously, C and D synchronously; B and D also fsync before
they acknowledge (SYNC_FLUSH). cluster/pair_watch.py says how an epoch record is proposed and
established.
"""
