"""Brings messages from requests into the commit log.

send.py         single sends and batches; burst.py: many sends of one read
receipts.py     answers them once they are durable
admission.py    the limits and permissions that all messages pass; properties.py: their properties
quotas.py       the rates of accounts and topics
diversion.py    the interface by which half messages and timers go to their system topics
send_back.py    retries and dead letters
delays.py       delay levels; waiting_since.py: limits a delay if the wall clock is set back
"""
