"""Consumes by pop: brokers lease single messages to whichever member has an idle handler.

    broker ──Pollers──▶ HeldLeases ──▶ InFlightMessages ──▶ handler: `Delivered`
       ▲                 │    ▲                               │ acknowledged, failed or rejected
       └─ LeaseUpdates ◀─┘    └───────────────────────────────┘
          ack, retry, dead letter, renewal, give back

A *lease* hides a popped message from the other members until it expires or is settled. To *give
back* a message is to end its lease at once, without counting an attempt.

Pollers and updates run as tasks of the client, not of the subscription: a broker may answer a
waiting pop after the subscription has ended, and those messages must be given back.
"""
