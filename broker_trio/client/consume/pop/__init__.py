"""Consumes by pop: brokers reserve single messages for whichever member has an idle handler.

    broker ──Pollers──▶ HeldReservations ──▶ InFlightMessages ──▶ handler: `Delivered`
       ▲                       │    ▲                               │ acknowledged, failed
       └─ ReservationUpdates ◀─┘    └───────────────────────────────┘ or rejected
          ack, retry, dead letter, renewal, give back

To *give back* a message is to end its reservation at once, without counting an attempt. The
released names `lease_s` and `LeaseUpdateFailed` call a reservation a lease.

Pollers and updates run as tasks of the client, not of the subscription: a broker may reply to a
waiting pop after the subscription has ended, and those messages must be given back.
"""
