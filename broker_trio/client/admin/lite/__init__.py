"""Administers lite topics: small ordered queues inside a parent topic, such as one for each chat.

parents.py creates parents and their groups, and lists lite topics; pages.py merges the brokers'
lists; messages.py reads one lite topic; resets.py resets a group's offsets.
"""
