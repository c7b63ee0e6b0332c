"""This package replicates from and to an Apache broker ("classic" replication), for a migration.

A *lone* master is one that is in no pair.

follower.py        runs a broker as Apache's slave until it is promoted; samples.py: its metrics
slave.py           copies the commit log; start.py: decides from where
tables.py          copies the tables
expired_queues.py  asks the master where the queues go on whose messages have all expired
master.py          serves Apache slaves, for the way back
lite_offsets.py    takes over the offsets in lite topics, also from a store that is reused in place
"""
