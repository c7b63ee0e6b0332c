"""Records what happens at a server, and keeps it in two small files, for `broker-trio events`.

A server's *timeline* is its history of recent events: starts, failovers, repairs and operators'
changes.
"""
