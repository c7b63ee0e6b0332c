"""Shares a server's event loop among its connections, and keeps each iteration short.

Turns are measured in units of *work*: the cost of one small send.

    scheduler.py   decides whose requests are handled next
    intake.py      handles the requests of one turn
    inbox.py       holds the requests that wait for a turn
    lookahead.py   finds the other requests behind a backlog of sends
    departures.py  keeps a producer's sends in order across a reconnect
"""
