"""The limits of remoting connections: section `[remoting]` of both servers' settings.

Each limit has a metric of its use and one of its refusals.
"""

from typing import Final

import msgspec

from broker_trio.model.settings.units import Bytes, Seconds

MIB: Final = 1 << 20
SPARE_DESCRIPTORS: Final = 2_048  # for the store, HTTP, peers and refused connections


class RemotingLimits(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How much memory, time and connections one peer may use, and all peers together."""

    frame_bytes_max: Bytes = 16 * MIB  # as in RocketMQ: Java clients fail at larger responses
    header_bytes_max: Bytes = 256 << 10  # 32 KiB of properties may take four times that in JSON
    read_bytes: Bytes = 128 << 10  # of one socket read: tens of small frames; more cost an mmap
    connections_max: int = 4_096  # lowered at the start if the process may open too few files
    connections_per_address_max: int = 1_024  # the playbooks set both higher
    buffered_bytes_max: Bytes = 256 * MIB  # unfinished frames of all connections together
    outbound_bytes_max: Bytes = 32 * MIB  # a connection's queued responses; above it reads stop
    outbound_total_bytes_max: Bytes = 512 * MIB  # of all connections; then the largest is closed
    parked_max: int = 20_000  # requests of one connection that wait for a flush or a message
    tasks_max: int = 1_024  # requests of one connection that wait for a cold read or a peer
    calls_max: int = 256  # this server's requests to one peer that wait for a response
    frame_s: Seconds = 30.0  # from a frame's first byte to its last
    first_frame_s: Seconds = 10.0  # the same for a connection's first frame
    idle_s: Seconds = 120.0  # without a byte in either direction (serverChannelMaxIdleTimeSeconds)
    write_stall_s: Seconds = 30.0  # in which a peer reads none of its queued responses
    stop_grace_s: Seconds = 5.0  # from the stop signal until open connections are closed

    def within(self, descriptors: int) -> "RemotingLimits":
        """These limits for a process that may open so many files (-1: any number).

        A broker exits if it cannot open a file of its store, so connections must leave some.
        """
        room = max(descriptors - SPARE_DESCRIPTORS, descriptors // 8)
        if descriptors < 0 or room >= self.connections_max:
            return self
        return msgspec.structs.replace(self, connections_max=room)
