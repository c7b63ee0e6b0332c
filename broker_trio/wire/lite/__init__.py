"""Lite topics on the wire: the headers and bodies of requests 200070 to 200079.

model/lite.py defines lite topics and their parents. The broker keeps a *set* of subscribed lite
topics for each client. broker/lite/ defines bound, exclusive and wildcard groups.

Acks and changes of the invisible time are those of `wire/pop/`, with the field `liteTopic`.
"""
