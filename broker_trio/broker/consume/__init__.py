"""Serves the requests of consumers.

pull.py       pulls; held_pulls.py: long polling; offset_requests.py: consumer offsets
sessions.py   heartbeats and group members
subscriptions.py  how the subscriptions of a group's members differ
query.py      finds messages by key or id, and offsets by time
"""
