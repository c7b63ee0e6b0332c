"""Decodes the bytes of a gRPC connection in turns, so that busy connections cannot starve others.

`FairScheduler` gives each connection its turn in units of work. server.py adds each socket read
here. `take_turn` passes the bytes on in slices, and charges work for each slice, and for the calls,
Telemetry messages and control frames in it.

Handling requests is most of a proxy's work, so this is where its clients compete. A connection is
not read while a full read waits here, so TCP slows the clients that need more than their share.
"""

from collections.abc import Callable
from typing import Final, final

from broker_trio.proxy.grpc.connection import GrpcConnection
from broker_trio.remoting.turns.scheduler import FairScheduler, FairShare, TurnEnd
from broker_trio.remoting.waiters import running_loop

SLICE_BYTES: Final = 4 << 10
SLICE_WORK: Final = 4
CALL_WORK: Final = 12
CONTROL_FRAME_WORK: Final = 0.25


@final
class GrpcTurns:
    """Queues the bytes of one connection, and passes them to `receive` in its turns."""

    def __init__(
        self,
        scheduler: FairScheduler,
        connection: GrpcConnection,
        receive: Callable[[GrpcConnection, bytes], None],
    ) -> None:
        self.share = FairShare()
        self._scheduler = scheduler
        self._connection = connection
        self._receive = receive
        self._data = b""
        self._reader = running_loop().waiter()

    def add(self, data: bytes) -> int:
        """Queue the bytes of a read, and return how many wait now."""
        self._data += data
        self._scheduler.wake(self, len(self._data))
        return len(self._data)

    async def wait_until_decoded(self) -> None:
        if self._data:
            await self._reader.wait()

    def take_turn(self, work_max: float, now: float, *, may_send: bool) -> TurnEnd:
        del now, may_send
        connection = self._connection
        work_end = self.share.work + work_max
        while self._data and not connection.is_closed:
            if self.share.work >= work_end:
                return TurnEnd.MORE
            work_before = _count_work(connection)
            self._receive(connection, self._data[:SLICE_BYTES])
            self._data = self._data[SLICE_BYTES:]
            self.share.work += SLICE_WORK + _count_work(connection) - work_before
        self._data = b""
        self._reader.wake()
        return TurnEnd.DRAINED


def _count_work(connection: GrpcConnection) -> float:
    requests = connection.calls_opened + connection.stream_messages
    return CALL_WORK * requests + CONTROL_FRAME_WORK * connection.control_frames
