"""Sends a topic's messages from backups to a running cluster again.

An operator runs this as `broker-trio topic replay`, for example after a topic was deleted by
mistake. run.py takes these steps:

    read the backups ─▶ leave out what the topic has ─▶ read the backups again, and send
    (survey.py)         (destination.py)                (sending.py)

saved_groups.py and groups.py give the topic's groups their offsets back.

Nothing is sent before the whole range was read without damage. The topic itself is the only record
of what was sent, so an interrupted replay resumes by running again, on any machine.

A *backup survey* sums up what one broker's backups hold of the topic. The *selection* lists the
messages to send, by a hash of their content. A *span* is a range of offsets in a broker's commit
log. ops/backup/ defines piece, manifest, store and lineage.
"""
