"""The replication stream carries the commit log and the tables to slaves, and their acks back.

To *attach*, a slave connects and agrees with the master from which offset it copies the commit log.
The *common point* is the offset up to which both logs are identical. A stream belongs to one epoch.

streams.py         connects both sides to the store and the role
port.py            accepts the connections to the replication port
master.py          starts a stream for each slave, and applies its acks
log_stream.py      sends one slave the log, the tables and heartbeats
master_attach.py   decides whether a slave may attach, and from which offset
followers.py       tracks how far each slave has copied
slave.py           finds a master, and appends its chunks
ack_stream.py      sends the slave's acks
slave_attach.py    attaches, and cuts what has diverged
common_point.py    finds where two logs diverge
connection.py      frames and authenticates a connection
keys.py            reads the keys of the pair
releases.py        refuses a peer whose release is too old
refusals.py        counts the refused peers
limits.py          has the limits and counters of both sides
table_sync.py      replicates topics, groups, consumer offsets and delay offsets
"""
