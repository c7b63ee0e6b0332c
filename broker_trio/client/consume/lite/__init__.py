"""Consumes lite topics: a subscription that pops, and whose member chooses its lite topics.

    LiteSubscription ── add, remove ──▶ SubscribedLiteTopics ──▶ the masters of the parent
    Pollers ──▶ HeldLeases ──▶ LiteSequences: one message of a lite topic at a time ──▶ handlers

Leases, renewals, retries and leaving are those of pop/.
"""
