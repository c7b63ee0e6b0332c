"""Lite topics on the wire: the headers and bodies of requests 200070 to 200079.

A *lite topic* is a small ordered queue inside a *parent* topic, created by its first message.
Acks and changes of the invisible time are those of `wire/pop/`, with the field `liteTopic`.
"""
