"""Lite topics on the wire: the headers and bodies of requests 200070 to 200079.

Acks and changes of the invisible time are those of `wire/pop/`, with the field `liteTopic`.
"""
