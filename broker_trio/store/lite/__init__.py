"""The index of lite topics, which is derived from the commit log like the consume queues.

This package often calls a lite topic (model/lite.py) just a name, and a lite cursor a cursor;
broker/lite/ defines both. A name's messages are numbered by *lite offsets*. A *lite unit* gives the
position and size of one message's record. An idle name may *expire*, which deletes it with its
cursors. If it gets another message, it begins again at offset 0 as a new lite topic. The *id* of a
lite topic, or of a parent, is the position of its first lite message.

An *event* is a record that changes names: a message, a group's new cursor, an expiry or a deletion.
The *follower* applies the events to the table and the file, and saves its changes as *commits*, the
file's transactions:

    commit log ─▶ events ─▶ table (recent names, in memory) ─▶ file (all names, SQLite)

index.py        the interface for the broker; writer.py: appends; reader.py: reads and lists
records.py      the events in the log; state.py: a lite topic, and the totals of parents and groups
table.py        applies events to the names in memory; file.py: the SQL
follower.py     keeps log, table and file in step; opening.py: finds where they agree
log_scan.py     reads the records that the index has missed; sweep.py: follows retention
scrub.py        checks the file in a pass of the scrubber; gaps.py: before a reader skips a message
unapplied.py    the records that a master has appended and the index has not applied yet
"""
