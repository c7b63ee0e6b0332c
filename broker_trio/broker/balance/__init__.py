"""Computes the balance of each group in each topic (wire/balance.py).

A *balance* puts each stored message into one state for the group, such as waiting, in flight,
retrying, dead or done. The *copies* of a failed message are its retries and its dead letter, and
its topic is their *origin*. A dead letter waits until an operator has it *returned* (sent back to
its group for another try) or *dismissed* (marked as needing no attention).

Two sources feed a balance (broker/groups/ keeps the tallies):

    queues, offsets, reservations,
    tallies ───────────────────────────▶ queues.py: one queue ───┐
    delay levels, timers, retry and                              ├─▶ balances.py ─▶ lag, overview,
    dead-letter topics ────────────────▶ copies.py: by origin ───┘                  metrics

wanted.py decides which messages a group still wants. expiring_tags.py counts what a tag loses.
docs/operating/balance.md says what each state means.
"""
