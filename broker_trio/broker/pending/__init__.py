"""Knows all acknowledged messages that the broker has yet to deliver, whatever they wait for.

Such pending work has several *kinds*, such as delayed messages, timers and open transactions.

register.py   joins all kinds, for retention and for the deletion of topics
delayed.py    the kind for delay levels and retries; the other kinds are in their own packages
"""
