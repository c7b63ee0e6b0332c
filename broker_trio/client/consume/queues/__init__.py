"""Reads the queues of one subscription, and tracks each message until it is settled.

    broker ──QueuePuller──▶ ProcessQueue ──Inbox──▶ InFlightMessages ──▶ handler: `Delivered`
                                ▲                     │ committable, put back, or in `Returns`
                                └─────────────────────┘

`MemberOffsets` commits the smallest outstanding offset of each queue; `LockKeeper` renews the locks
of ordered queues.
"""
