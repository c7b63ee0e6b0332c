"""The key index: finds the messages that carry a key.

index.py      all index files of a store; file.py: one of them, slots.py: its slots in memory
rows.py       the keys of a record; key_hash.py: their hashes
query.py      searches a key in the files
journal.py    makes flushes atomic; opening.py: restores a consistent state at a start
file_check.py checks a file in itself, key_check.py its items against the records of the log
repair.py     runs both for the scrubber, and rebuilds the index; damage.py: what they raise

An index file is a hash table. An *item* is one key of a record, as the file stores it. Each *slot*
has the number of its bucket's newest item, and each item the number of the previous one, so they
form a *chain*. A *row* is a key as computed from its record: the key's hash with the record's
physical offset and store time, packed for an index file.

The *index journal* is the write-ahead file of the last flush. It logs the files' headers and their
changed slots before they are written, so that they survive a crash.
"""
