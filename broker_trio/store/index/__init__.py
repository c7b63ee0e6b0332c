"""The key index: finds the messages that carry a key.

index.py      all index files of a store; file.py: one of them, slots.py: its slots in memory
rows.py       the keys of a record; key_hash.py: their hashes
query.py      searches a key in the files
journal.py    makes flushes atomic; opening.py: restores a consistent state at a start
file_check.py checks a file in itself, key_check.py its items against the records of the log
repair.py     runs both for the scrubber, and rebuilds the index; damage.py: what they raise
"""
