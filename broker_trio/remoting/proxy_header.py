"""Receives the PROXY header with which a load balancer begins a connection.

In HAProxy's PROXY protocol, this header gives the address of the real client. It has nothing to do
with our gRPC proxy.
"""

import trio

from broker_trio.wire import proxy_protocol


async def receive_header(
    stream: trio.abc.ReceiveStream, received: bytes = b""
) -> tuple[str | None, bytes]:
    """Return the client's host:port if the header names one, and what is left of `received`.

    `received` are the connection's first bytes. Nothing beyond the header is read from `stream`.
    Raises `RemoteProtocolError`, and `trio.BrokenResourceError` if the peer leaves.
    """
    header = b""
    while missing := proxy_protocol.missing_bytes(header):
        if not received:
            received = bytes(await stream.receive_some(missing))
        if not received:
            raise trio.BrokenResourceError("the connection ended within its PROXY header")
        header += received[:missing]
        received = received[missing:]
    return proxy_protocol.decode_client(header), received
