"""Connects the repairs of a store (store/integrity) to the other replica and to operators.

other_replica.py  asks the other replica for its copy; source.py: responds to that
requests.py       reports the damage that was found, and starts a check of the store

The *small files* are the tables and state files, such as config/topics.json and the checkpoint.
They are always replaced as a whole, and `.bak` is a table's previous version:

start_files.py    repairs them at a start, with inspection.py, lost_tables.py and lost_state.py
file_scrub.py     writes them again while the broker runs, from remembering_disk.py
"""
