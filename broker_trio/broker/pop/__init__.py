"""Pop consumption: the members of a group share messages instead of queues.

A pop and an ack pass through the modules of this package as follows:

popping ─▶ waiting ─▶ choosing ─▶ taking ─▶ table: queues' cursors, messages' reservations
acking ───────────────────────────────────▶   │ journal: records of its changes, in the commit log
                                              ▼
                                            the same table on the slave, and after a restart

docs/client/pop.md describes pop for users. Consumers acknowledge single messages in any order, so
one offset for each queue is not enough: the broker must remember every unacknowledged message,
across crashes and failovers. A redelivery reads the message where it lies. Apache's broker instead
writes two records for each batch and copies what is left to a retry topic, so its retries are late
and out of order.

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

The records are in the commit log because a file beside it would need its own replication, and could
be ahead of its messages. These rules span several modules:

- Unordered acks do not wait for the disk, because a crash repeats messages anyway.
- A group's first cursor is appended before its first pop gets a response, so that the group cannot
  choose a later start after a crash.
- A master writes before it pauses for a switchover and before it stops, so planned work repeats
  nothing.
- A new master compares each queue with the table of offsets. Messages below the offset there count
  as acknowledged, and a reset that is in no record drops the queue's reservations.
- An ack for a pop of an earlier master counts only below the cursor that this master took over.
  That relies on the replicas' clocks agreeing to within the outage.
- A message that kills its consumer lets all reservations of that process lapse, so harmless
  messages would become dead letters with it. For our client the broker therefore delivers such
  messages up to `CRASH_ATTEMPTS` times more, while the client finds the one at fault.

The simulator checks these rules with synchronous flush and replication only.

Released names call a reservation a lease: settings, metrics, events, LIST_LEASES and its fields.
"""
