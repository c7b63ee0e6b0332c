"""Keeps half messages from consumers until their producers commit or roll back.

An *op record* lists half messages that are closed. A *decision* commits or rolls back a half
message. A *check* asks a producer for a missing decision, and stores a copy of the half message.
After `transactions.checks_max` checks the transaction is *given up*, but can still be decided.

service.py    runs the other parts while this broker is the master, and holds back retention
requests.py   decisions and resumptions; checks.py: asks producers, and gives up
writer.py     appends every change; history.py: reads single transactions from the commit log
loader.py     reads all open ones from there, and keeps up with the log on a slave
table.py      the open transactions in memory; records.py: the stored forms, which are Apache's
metrics.py    counters and samples; listing.py: the list for tools
"""
