"""Responds to the admin requests about lite topics.

describing.py   Apache's requests, for `mqadmin`
listing.py      our paged list, for the command line and the console
lookup.py       the checks and the figures that both need
"""
