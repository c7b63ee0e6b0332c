"""Pop consumption: the members of a group share messages instead of queues.

requests ─▶ waiting ─▶ taking ─▶ table: a cursor for each queue, a lease for each message
                                   │ journal: records of its changes, in the commit log
                                   ▼
                                 the same table on the slave, and after a restart

docs/internals/pop.md has the rules.
"""
