"""Pop consumption: the members of a group share messages instead of queues.

popping ─▶ waiting ─▶ choosing ─▶ taking ─▶ table: a cursor for each queue, a lease for each message
acking ───────────────────────────────────▶   │ journal: records of its changes, in the commit log
                                              ▼
                                            the same table on the slave, and after a restart

docs/internals/pop.md has the rules.
"""
