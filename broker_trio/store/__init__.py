"""The store keeps messages on disk in RocketMQ's file formats.

store.py        the interface for the broker; config.py: settings; replica.py: copies a master's log
log/            the commit log; queues/: the consume queues; index/: the key index
lite/           the index of lite topics
dispatcher.py   passes each new record (entry.py) to the consume queues and the index
recovery/       checkpoints and the start after a crash; retention.py: deletes old files
cancellations.py  the deleted topics whose delayed messages, timers and transactions are void
space.py        judges how full the disk is; user.py: what the store asks before it deletes
open_files.py   limits the open files; snapshot.py: small state files
stats.py        counters; troubles.py: logs refusals and late flushes
"""
