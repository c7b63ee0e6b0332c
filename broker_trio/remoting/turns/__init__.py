"""Shares a server's event loop among its connections, and keeps each iteration short.

scheduler.py  decides whose requests are handled next
intake.py     handles the requests of one turn
inbox.py      holds the requests that wait for a turn
lookahead.py  finds the heartbeats behind a backlog of sends
"""
