"""Consumes lite topics: a subscription that pops, and whose member chooses its lite topics.

    LiteSubscription ── add, remove ──▶ SubscribedLiteTopics ──▶ the masters of the parent
    Pollers ──▶ HeldReservations ──▶ LiteSequences ──▶ handlers
                                     one message of a lite topic at a time

Reservations, renewals, retries and leaving are those of pop/.

broker/lite/ defines exclusive and wildcard groups.
"""
