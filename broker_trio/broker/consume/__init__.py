"""Serves the requests of consumers.

pull.py       pulls; held_pulls.py: long polling; offset_requests.py: consumer offsets
sessions.py   the members of all groups; heartbeats.py: how they join and leave
subscriptions.py  how the subscriptions of a group's members differ
query.py      finds messages by key or id, and offsets by time
"""
