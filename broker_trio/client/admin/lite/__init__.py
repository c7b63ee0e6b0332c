"""Administers lite topics, their parent topics and their groups.

parents.py creates parents and their groups, and lists lite topics; pages.py merges the brokers'
lists; messages.py reads one lite topic; resets.py resets a group's offsets.

broker/lite/ defines the kinds of lite groups.
"""
