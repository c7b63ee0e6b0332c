"""The index of lite topics, which is derived from the commit log like the consume queues.

    commit log ─▶ events ─▶ table (recent names, in memory) ─▶ file (all names, SQLite)

index.py        the interface for the broker; writer.py: appends; reader.py: reads and lists
records.py      the events in the log; state.py: a lite topic, and the totals of parents and groups
table.py        applies events to the names in memory; file.py: the SQL
follower.py     keeps log, table and file in step; opening.py: finds where they agree
log_scan.py     reads the records that the index has missed; sweep.py: follows retention
scrub.py        checks the file in a pass of the scrubber; gaps.py: before a reader skips a message
unapplied.py    the records that a master has appended and the index has not applied yet
"""
