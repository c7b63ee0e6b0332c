"""Brings messages from requests into the commit log.

send.py         single sends and batches; burst.py: those of a learnt form
admission.py    the limits and permissions that all messages pass; properties.py: their properties
diversion.py    the interface by which half messages and timers go to their system topics
send_back.py    retries and dead letters
delays.py       delay levels; waiting_since.py: limits a delay if the wall clock is set back
"""
