"""Lite topics on the wire: the headers and bodies of requests 200070 to 200079.

model/lite.py defines lite topics and their parents. A group is *bound* to the one parent whose lite
topics its clients subscribe to. The broker keeps a *set* of subscribed lite topics for each client.
In an *exclusive* group a lite topic has only one subscriber at a time.

Acks and changes of the invisible time are those of `wire/pop/`, with the field `liteTopic`.
"""
