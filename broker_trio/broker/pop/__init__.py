"""Pop consumption: the members of a group share messages instead of queues.

A pop and an ack pass through the modules of this package as follows:

popping ─▶ waiting ─▶ choosing ─▶ taking ─▶ table: a cursor for each queue, a lease for each message
acking ───────────────────────────────────▶   │ journal: records of its changes, in the commit log
                                              ▼
                                            the same table on the slave, and after a restart

docs/internals/pop.md has the rules.

A *lease* hides a delivered message from other members until it is acknowledged or its invisible
time ends. It is unrelated to the lease of a pair's master. It is *ready* for redelivery once its
time has ended without an ack. A queue's *cursor* is the first offset that was never delivered. A
*holder* is a proxy's client, whose leases are extended while it is connected (proxies.py). A
*grant* is the leases of one pop that has a holder or an attempt id. With an *attempt id*, a client
repeats a pop whose response it has lost, and gets the same messages. A *handle* is a text that
comes with a message and identifies that delivery; the consumer sends it back with its ack. A
*notification* only asks whether a pop would find a message.

The lease table has the cursors and the leases. The *journal* saves its changes as records of the
commit log. leases.py defines early acks, taking.py lapsed leases, and broker/lite/ names and
parents.
"""
