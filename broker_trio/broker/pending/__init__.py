"""Knows all acknowledged messages that no consumer can see yet, whatever they wait for.

register.py   the register that every kind joins, and that retention and deletions ask
delayed.py    the kind for delay levels and retries; timers and transactions implement theirs
"""
