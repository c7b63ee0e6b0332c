"""Records what happens at a server, and keeps it in two small files, for `broker-trio events`.

Among the events are starts, failovers, repairs and operators' changes.
"""
