"""Decodes sends and encodes their replies faster than the general codec does.

burst.py   decodes many similar sends of one socket read; burst_replies.py: their replies
reply.py   encodes the reply to a single send
decisions.py  sorts the decisions of transactions out of a socket read
passed.py  encodes the sends that a replica passes on to its master
"""
