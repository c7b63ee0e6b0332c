"""Connects the repairs of a store (store/integrity) to the other replica and to operators.

other_replica.py  asks the other replica for its copy; source.py: responds to that
requests.py       reports what was found, and starts a pass
"""
