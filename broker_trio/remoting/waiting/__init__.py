"""Lets the callers of a client wait, on Trio or asyncio.

waiters.py       suspends and wakes one task
attempt_lock.py  decides which caller connects for all
"""
