"""Holds the sends that a replica may not store now, then stores them or passes them on (T10).

detour.py       decides about each such send; held.py: their queue, with its limits
link.py         passes sends on to the master; receiver.py: receives them there
replay.py       runs the ordinary handlers for sends that were held or passed on
consumers.py    forwards the offset commits and queue locks of consumers, in every pair
lingering.py    delays a clean stop while clients still use this replica as their master
"""
