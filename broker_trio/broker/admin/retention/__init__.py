"""Handles the requests that change retention, disk limits and quotas, and that free disk space.

settings.py      checks, previews and applies changes of the live settings
freeing.py       deletes old segments on request; holds.py: what must stay
losses.py        counts the messages in the oldest segments, by topic and group
following.py     frees on a slave what its master freed while it was away
"""
