"""Damages the files of brokers, and checks from outside what is repaired and what is lost.

rig.py        the steps of scenarios and tests; hosts.py: the brokers; groups.py: the consumers
written.py    what was acknowledged; files.py compares the disks with it
pair.py       the scenario in which a good copy remains; single.py: the one in which none does

The *rig* is the running brokers, one client, and a record (`written`) of every message as it was
first stored.

`damage_pair` never damages both copies of one record or table, so it may lose nothing.
`damage_single` may lose the records that overlap the damage. Both use synchronous flush and
replication, and damage comes at least 2 s after the last send. The tables of a single broker are
never damaged.
"""
