"""A pair is a master and its slave: this package decides who writes, and when a send is copied.

The package's files use these terms:

record    an epoch record: names the master, the in-sync replicas, and the copies that SEND_OK needs
epoch     numbers a record: each change of the master or of the copies has a higher one
master    the replica that made the record which is in force
lease     the master's right to write for some seconds, from its slave or from most nameservers
member    a replica that the record names as in sync; any other slave is a learner
promised  the highest epoch that a replica has accepted; it refuses lower ones
settled   the record in force on a replica, whose log has all that was acknowledged before it
floor     the oldest epoch whose members are sure to hold every acknowledged message
restore   makes a slave that has caught up a member; degrade: lets the master run without it

The nameservers keep the newest record of each pair. docs/internals/failover-rules.md has the other
terms, and the rules that the code cites by number.

machine.py      applies the rules; replica.py: saves and acts on its decisions; state_file.py
peers.py        which of the other replicas is the master, or the slave
markers.py      when the slave has saved a change of the tables
lease.py        asks for leases and announces records; requests.py: answers, and carries out actions
stream/         copies the commit log and the tables; role.py: what it asks of the replica
acks.py         lets sends wait for their copies; broker/produce/receipts.py responds to them
confirmed.py    saves how much consumers may read; slave_reads.py: serves them on a slave
expired_queues.py  asks a master where the queues go on whose messages have all expired
"""
