r"""Reads the PROXY protocol's header, with which a load balancer names a connection's client.

    version 1   "PROXY TCP4 10.30.4.7 10.20.0.5 51234 10911\r\n"
    version 2   12 bytes of signature, version and command, family and transport, a length of
                2 bytes, and a body of that length: both addresses, both ports, optional fields

The client's own bytes follow at once. So a caller reads no more than `missing_bytes` says, until
that is 0, and then calls `decode_client`. Optional fields are skipped, also the checksum.
"""

import re
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from broker_trio.model.errors import RemoteProtocolError, TooLarge
from broker_trio.model.parse.addresses import PORT_MAX, join_address

V1_SIGNATURE: Final = b"PROXY "
V1_END: Final = b"\r\n"
V1_BYTES_MIN: Final = len(b"PROXY UNKNOWN\r\n")
V1_BYTES_MAX: Final = 107  # as the protocol defines
V1_LINE: Final = re.compile(
    rb"PROXY TCP(?P<version>[46]) (?P<source>[0-9a-fA-F:.]+) (?P<target>[0-9a-fA-F:.]+) "
    rb"(?P<source_port>[0-9]{1,5}) (?P<target_port>[0-9]{1,5})\r\n"
)
V2_SIGNATURE: Final = b"\r\n\r\n\x00\r\nQUIT\n"
V2_FIXED_BYTES: Final = 16
V2_BYTES_MAX: Final = 4_096  # the protocol allows 64 KiB; balancers add a few short fields
V2_LOCAL: Final = 0x20  # the balancer's own connection, such as a health check
V2_PROXY: Final = 0x21
V2_UNSPECIFIED: Final = 0x00
V2_UNIX_STREAM: Final = 0x31
V2_ADDRESS_BYTES: Final = {0x11: 4, 0x21: 16}  # TCP over IPv4, TCP over IPv6
PORT_BYTES: Final = 2
SIGNATURES: Final = (V1_SIGNATURE, V2_SIGNATURE)


def is_partial_signature(received: bytes) -> bool:
    """Whether these first bytes are too few to tell a header from something else."""
    return any(each.startswith(received) and each != received for each in SIGNATURES)


def missing_bytes(received: bytes) -> int:
    """Return how many more bytes surely belong to the header; 0 if it is complete.

    Raises `RemoteProtocolError` as soon as the bytes cannot begin a header.
    """
    if V1_SIGNATURE.startswith(received[: len(V1_SIGNATURE)]):
        return _count_missing_v1(received)
    if V2_SIGNATURE.startswith(received[: len(V2_SIGNATURE)]):
        return _count_missing_v2(received)
    raise RemoteProtocolError(f"it begins with {received[:16]!r}, which is no PROXY header")


def _count_missing_v1(received: bytes) -> int:
    if len(received) < V1_BYTES_MIN:
        return V1_BYTES_MIN - len(received)
    if received.endswith(V1_END):
        return 0
    missing = 1 if received.endswith(b"\r") else len(V1_END)
    if len(received) + missing > V1_BYTES_MAX:
        raise TooLarge(f"a PROXY header of version 1 has at most {V1_BYTES_MAX} bytes")
    return missing


def _count_missing_v2(received: bytes) -> int:
    if len(received) < V2_FIXED_BYTES:
        return V2_FIXED_BYTES - len(received)
    size = V2_FIXED_BYTES + int.from_bytes(received[14:V2_FIXED_BYTES])
    if size > V2_BYTES_MAX:
        raise TooLarge(f"the PROXY header has {size} bytes, limit {V2_BYTES_MAX}")
    return size - len(received)


def decode_client(header: bytes) -> str | None:
    """Return the client's host:port in a complete header, or None if it names no TCP client.

    Raises `RemoteProtocolError`.
    """
    if missing_bytes(header) != 0:
        raise RemoteProtocolError(f"{len(header)} bytes are not exactly one PROXY header")
    if header.startswith(V1_SIGNATURE):
        return _decode_v1(header)
    return _decode_v2(header)


def _decode_v1(header: bytes) -> str | None:
    if header.startswith(b"PROXY UNKNOWN"):
        return None
    malformed = RemoteProtocolError(f"the PROXY header {header!r} is malformed")
    line = V1_LINE.fullmatch(header)
    if line is None:
        raise malformed
    try:
        source = ip_address(line["source"].decode())
        target = ip_address(line["target"].decode())
    except ValueError as error:
        raise malformed from error
    if not source.version == target.version == int(line["version"]):
        raise malformed
    if max(int(line["source_port"]), int(line["target_port"])) > PORT_MAX:
        raise malformed
    return _format_client(source, int(line["source_port"]))


def _decode_v2(header: bytes) -> str | None:
    command = header[12]
    family = header[13]
    body = header[V2_FIXED_BYTES:]
    if command == V2_LOCAL:
        return None
    if command != V2_PROXY:
        raise RemoteProtocolError(f"the PROXY header has the unknown command {command:#04x}")
    if family in {V2_UNSPECIFIED, V2_UNIX_STREAM}:
        return None
    if family not in V2_ADDRESS_BYTES:
        raise RemoteProtocolError(f"the PROXY header has the family {family:#04x}, which is no TCP")
    address_bytes = V2_ADDRESS_BYTES[family]
    ports_at = 2 * address_bytes
    if len(body) < ports_at + 2 * PORT_BYTES:
        raise RemoteProtocolError(f"the PROXY header has only {len(body)} bytes for its addresses")
    port = int.from_bytes(body[ports_at : ports_at + PORT_BYTES])
    return _format_client(ip_address(body[:address_bytes]), port)


def _format_client(host: IPv4Address | IPv6Address, port: int) -> str:
    """Return `host:port`, with a dual-stack balancer's ::ffff:10.30.4.7 as plain 10.30.4.7."""
    if isinstance(host, IPv6Address) and host.ipv4_mapped is not None:
        host = host.ipv4_mapped
    return join_address(str(host), port)
