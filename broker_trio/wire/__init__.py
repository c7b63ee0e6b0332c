"""Encodes and decodes everything that crosses a connection or lies in a file. Does no I/O.

    frames/     commands with their headers, in three serialisations
    headers/    typed headers of requests and responses
    bodies/     typed bodies of requests and responses
    records/    messages as the commit log stores them
    sends/      the fast path for sends and their responses

`replication.py` is the protocol between the replicas of a pair, `classic_ha.py` Apache's own.
`proxy_protocol.py` is the header with which a load balancer names a client.

In this package, "ours" marks a request or a field that Apache RocketMQ does not have.
"""
