"""Keeps retention from deleting a message that somebody waits for (`when_disk_full = "refuse"`).

    groups (broker/balance/unread.py) ───────┐
    dead letters (letters.py) ───────────────┼─▶ waiters.py ─┬▶ retention
    given-up transactions (given_up.py) ─────┘               └▶ overdue.py ─▶ alert, `doctor`

A group's messages keep their segments. The other two kinds are copied to the end of the commit log
just before retention deletes theirs, as often as laps.py allows. Open transactions, timers and
retries that wait for their delay are pending work (broker/pending/), and are kept in any case.
"""
