"""This package decides which replica of a pair writes, and when a send is copied.

Here "record" is short for epoch record. The *record's members* are the replicas that it names as in
sync, and any other slave is a learner. It names a replica by its *store id*, a random id of its
data directory. Its `min` is the number of copies that SEND_OK needs, and its *floor* is the oldest
epoch whose members are sure to hold every acknowledged message. A record is a *proposal* until its
master has a lease for it, and then *in force*. The master is the replica that made the record in
force.

A replica has *promised* the highest epoch that it has accepted or made, and refuses lower ones. It
*leads* if the newest record is its own, even if only proposed. Its *epoch list* says at which
offset of the commit log each epoch began. To *restore* a slave that has caught up is to make it a
member again.

A *stream* is a replication connection, and a slave is *attached* while it has one to its master. A
*chunk* is a frame with the next bytes of the commit log. Messages have their required copies up to
the *confirm offset*, and consumers read only up to there. markers.py defines markers.

The nameservers keep the newest record of each pair. docs/internals/failover-rules.md has the other
terms, and the rules that the code cites by number.

machine.py      applies the rules; replica.py: saves and acts on its decisions; state_file.py
peers.py        which of the other replicas is the master, or the slave
list_changes.py takes new lists of nameservers and peers; list_rules.py: when it may
markers.py      when the slave has saved a change of the tables
lease.py        asks for leases and announces records; requests.py: responds, and runs actions
stream/         copies the commit log and the tables; role.py: what it asks of the replica
acks.py         lets sends wait for their copies; broker/produce/receipts.py responds to them
confirmed.py    saves how much consumers may read; slave_reads.py: serves them on a slave
"""
