"""The index of lite topics, which is derived from the commit log like the consume queues.

A lite topic is a named stream of messages within an ordinary topic, its *parent*: for example
"chat-17" in "chats". This package often calls it just a *name*. Its messages are numbered by *lite
offsets*, and a *cursor* is the lite offset up to which a group has consumed it.

    commit log ─▶ events ─▶ table (recent names, in memory) ─▶ file (all names, SQLite)

index.py        the interface for the broker; writer.py: appends; reader.py: reads and lists
records.py      the events in the log; state.py: a lite topic, and the totals of parents and groups
table.py        applies events to the names in memory; file.py: the SQL
follower.py     keeps log, table and file in step; opening.py: finds where they agree
log_scan.py     reads the records that the index has missed; sweep.py: follows retention
scrub.py        checks the file in a pass of the scrubber; gaps.py: before a reader skips a message
unapplied.py    the records that a master has appended and the index has not applied yet
"""
