"""Sends a slave's acks to its master.

An ack says how much of the commit log is written and fsynced. It counts towards SEND_OK only once
the slave has established its master's epoch as a member (failover rule 11).

With SYNC_FLUSH the ack is sent after the fsync, and else after the write, without a switch of
tasks. The task `run` is needed only until the slave is established, and while the socket is full.

slave.py creates an `AckStream` for each connection. The stream also echoes the master's markers.
"""

from collections.abc import Callable, Iterator
from typing import final

import trio

from broker_trio.broker.pair.role import PairRole
from broker_trio.broker.pair.stream.connection import ReplicationConnection
from broker_trio.model.pair import Epoch
from broker_trio.store.store import Store
from broker_trio.wire.replication import Ack, TableMarker, encode, encode_ack


@final
class AckStream:
    """The sending side of a slave's connection to its master."""

    def __init__(
        self,
        store: Store,
        role: PairRole,
        connection: ReplicationConnection,
        epoch: Epoch,
        is_hurried: Callable[[], bool],
    ) -> None:
        """`is_hurried` says whether sends are waiting for this slave to be established."""
        self._store = store
        self._role = role
        self._connection = connection
        self._epoch = epoch
        self._is_hurried = is_hurried
        self._awaits_tables = True  # The master's tables count as saved at its first marker.
        self._owed_marker: TableMarker | None = None
        self._has_work = trio.Event()
        self._is_idle = False  # `run` has sent an ack that counts for everything, and waits.
        self._acked_end = -1
        self._acked_as_established = False
        self._owes_heartbeat_ack = False

    def send_progress(self) -> None:
        """Acknowledge new bytes now if that needs no wait, and else leave them to `run`."""
        if not self._is_idle or not self._role.may_ack(self._epoch):
            self.wake()
        elif self._store.own_end != self._acked_end or self._owes_heartbeat_ack:
            self._push_ack(established=True)
            self._role.note_progress()
            if self._connection.must_drain:
                self.wake()

    def acknowledge_heartbeat(self) -> None:
        self._owes_heartbeat_ack = True
        self.send_progress()

    def send_marker(self, marker: TableMarker) -> None:
        """Report that the tables are saved up to this marker."""
        self._owed_marker = marker
        self._awaits_tables = False
        self.wake()

    def wake(self) -> None:
        """Let `run` look at the log and the role again."""
        self._is_idle = False
        self._has_work.set()

    async def run(self, own_tables: Iterator[bytes]) -> None:
        """Send this slave's tables, then the acks that `send_progress` does not."""
        for frame in own_tables:
            await self._connection.send(frame)
        commit_log = self._store.log
        while True:
            self._has_work = trio.Event()  # Whatever happens from here on sets this event.
            await self._connection.drain()
            if (marker := self._owed_marker) is not None:
                self._owed_marker = None
                await self._connection.send(encode(marker))
            self._role.note_progress()
            # Until the master's tables are saved here, -1 reports that nothing is on disk. So a
            # slave that was out of sync cannot be established yet: even with an equal log, it may
            # lack confirmed changes of the tables.
            durable_end = -1 if self._awaits_tables else commit_log.flushed_offset
            await self._role.note_fsynced(durable_end)
            established = self._role.may_ack(self._epoch)
            has_moved = self._store.own_end != self._acked_end
            if has_moved or established != self._acked_as_established or self._owes_heartbeat_ack:
                self._push_ack(established=established)
                await self._connection.drain()
            written = commit_log.written_offset
            if not established and commit_log.flushed_offset < written and self._is_hurried():
                # Sends wait until the epoch record is established, which needs the log on disk
                # (rule 11).
                await self._store.wait_flushed(written)
                continue
            self._is_idle = established and not self._has_work.is_set()
            try:
                await self._has_work.wait()
            finally:
                self._is_idle = False

    def _push_ack(self, *, established: bool) -> None:
        commit_log = self._store.log
        self._owes_heartbeat_ack = False
        self._acked_end = self._store.own_end
        self._acked_as_established = established
        written = commit_log.written_offset
        ack = Ack(self._role.store_id, self._epoch, written, commit_log.flushed_offset, established)
        self._connection.push(encode_ack(ack))
