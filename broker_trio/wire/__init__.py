"""Encodes and decodes everything that crosses a connection or lies in a file. Does no I/O.

    frames/     commands with their headers, in three serialisations
    headers/    typed headers of requests and responses
    bodies/     typed bodies of requests and responses
    records/    messages as the commit log stores them
    sends/      bursts of sends and their responses, the fast path of producers

`replication.py` is the protocol between the replicas of a pair, `classic_ha.py` Apache's own.
`proxy_protocol.py` is the header with which a load balancer names a client.
"""
