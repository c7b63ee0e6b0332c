"""Shares a server's event loop among its connections, and keeps each iteration short.

A *round* is the part of a loop iteration that handles requests. A *turn* is one connection's part
of a round.

    scheduler.py   decides whose requests are handled next
    intake.py      handles the requests of one turn
    inbox.py       holds the requests that wait for a turn
    lookahead.py   finds the other requests behind a backlog of sends
    departures.py  keeps a producer's sends in order across a reconnect
"""
