"""Pop consumption: the members of a group share messages instead of queues.

A pop and an ack pass through the modules of this package as follows:

popping ─▶ waiting ─▶ choosing ─▶ taking ─▶ table: queues' cursors, messages' reservations
acking ───────────────────────────────────▶   │ journal: records of its changes, in the commit log
                                              ▼
                                            the same table on the slave, and after a restart

docs/internals/pop.md has the rules.

A reservation is *ready* for redelivery once its time has ended without an ack. A queue's *cursor*
is the first offset that was never delivered. A *holder* is a proxy's client, whose reservations are
extended while it is connected (proxies.py). A *grant* is the reservations of one pop that has a
holder or an attempt id. With an *attempt id*, a client repeats a pop whose response it has lost,
and gets the same messages. A *handle* is a text that comes with a message and identifies that
delivery; the consumer sends it back with its ack. A *notification* only asks whether a pop would
find a message.

The reservation table has the cursors and the reservations. The *journal* saves its changes as
records of the commit log. reservations.py defines early acks, wire/pop/headers.py lapsed
reservations, and broker/lite/ names and parents.

Released names call a reservation a lease: settings, metrics, events, LIST_LEASES and its fields.
"""
