"""Keeps half messages from consumers until their producers commit or roll back.

An *op record* lists half messages that are closed. A *decision* commits or rolls back a half
message. A *check* asks a producer for a missing decision. Once producers have responded to
`transactions.checks_max` checks that they do not know, the transaction is *given up*: it is no
longer checked, but can still be decided. After as many checks in a row without a response it is
orphaned: the checks go on, and an operator may decide it too.

service.py    runs the other parts while this broker is the master, and holds back retention
requests.py   decisions and resumptions; checks.py: asks producers, and gives up
writer.py     appends every change; history.py: reads single transactions from the commit log
loader.py     reads all open ones from there, and keeps up with the log on a slave
table.py      the open transactions in memory; records.py: the stored forms, which are Apache's
metrics.py    counters and samples; listing.py: the list for tools
"""
