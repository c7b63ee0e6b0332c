"""Brings messages from requests into the commit log. broker/pipeline.py calls the handlers.

send.py           checks and appends single sends and batches
burst.py          recognises many sends of one socket read, which are appended together
receipts.py       responds to sends once they are durable
admission.py      has the limits and permissions that all messages pass
properties.py     scans the properties of a send
quotas.py         limits the rates of accounts and topics
diversion.py      is the interface by which half messages and timers go to their system topics
replies.py        relays the replies of request-reply
send_back.py      stores retries and dead letters
retry_mover.py    moves the retries of a group that changes between pull and pop
delays.py         delivers delayed messages
waiting_since.py  limits a delay if the wall clock is set back
"""
