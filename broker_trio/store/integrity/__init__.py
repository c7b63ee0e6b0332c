"""Finds damage in a store and repairs it. docs/internals/integrity.md has the reasons.

Damage in the commit log takes this way from its discovery to its report:

    a read, a start, scrubber.py, segment_files.py, comparison.py
        │ suspect bytes of the log
        ▼
    repair.py ── a copy that matches the checksums ─────────────────────────▶ findings.py
        └─▶ salvage.py ── the better copy of each record (copies.py) ────────▶
                └─▶ no good copy: placeholders, named by lost_messages.py ───▶

service.py runs all of it. backfill.py fetches what was deleted for space, and deleted_segments.py
drops the oldest segments that neither replica has. peer.py is the interface to the other replica.

The *other replica* (`peer`) is this broker's master or slave, if it has one. A *finding* is the
report of one damage, repair or loss. A *hole* is a zero-filled stand-in for a deleted or truncated
file. Of two copies of a record, an intact one is *better* than a placeholder, and both are better
than a damaged one. store/checksums/ defines sectors, pages, chunks, and original and adopted
checksums.
"""
