"""The master's side of the stream admits slaves, sends them the commit log and applies their acks.

    accept ─▶ who is it (connection.py) ─▶ may it follow (`_admit`) ─▶ ATTACHED
                                                                   │
             log ── chunks ─▶ one task sends ── metadata ─▶        ├──▶ slave
             followers ◀─ acks ─ one task receives ◀───────────────┘

Appends never wait for this module. It reads the log at each slave's own offset, from the page cache
or in a worker thread. A slave that is far behind gets a limited bandwidth, and one chunk for each
turn of the event loop.

A connection belongs to one epoch. When the role changes, all of them end and the slaves reconnect.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.broker.pair.acks import Acks
from broker_trio.broker.pair.role import Claim, PairRole
from broker_trio.broker.pair.stream.common_point import common_point, end_of
from broker_trio.broker.pair.stream.connection import (
    HANDSHAKE_S,
    ReplicationConnection,
    greet_slave,
)
from broker_trio.broker.pair.stream.followers import Follower, Followers
from broker_trio.broker.pair.stream.limits import (
    LINGER_S,
    MessageEstimate,
    Shared,
    first_of,
)
from broker_trio.broker.pair.stream.refusals import RefusedPeerError
from broker_trio.broker.pair.stream.table_sync import COLLECT_S, Outbox, TableInbox, Tables
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import Epoch, EpochStart, StoreId
from broker_trio.store.replica import CRC_BYTES, ReplicaLog
from broker_trio.store.store import Store
from broker_trio.wire import replication as wire
from broker_trio.wire.replication import Ack, Attach, Attached, Chunk, Hello, Metadata

CONNECTIONS_MAX: Final = 32  # including those that are not authenticated yet

log = structlog.get_logger("replication")


@final
class Master:
    """Serves slaves while this replica leads."""

    def __init__(
        self,
        store: Store,
        replica_log: ReplicaLog,
        role: PairRole,
        acks: Acks,
        followers: Followers,
        tables: Tables,
        shared: Shared,
    ) -> None:
        self._store, self._replica_log, self._role = store, replica_log, role
        self._acks, self._followers, self._tables = acks, followers, tables
        self._clock, self._network, self._entropy = shared.clock, shared.network, shared.entropy
        self._who, self._keys, self._streaming = shared.who, shared.keys, shared.streaming
        self._refusals, self._stats = shared.refusals, shared.stats
        self._inbox = TableInbox(tables)
        self._scopes: dict[StoreId, tuple[Epoch, trio.CancelScope]] = {}
        self._acknowledged: dict[StoreId, int] = {}
        self._outboxes: list[Outbox] = []
        self._connections = 0
        self._written = -1
        self._news = trio.Event()
        self.counts = MessageEstimate()

    # -- events of this broker --------------------------------------------------------------------

    def wake_streams(self) -> None:
        """Wake the sending tasks if something was written."""
        written = self._store.log.written_offset
        if written != self._written:
            self._written = written
            self.counts.note(
                written, self._store.stats.appended_count + self._replica_log.appended_count
            )
            self._news.set()

    def hurry_tables(self) -> None:
        """Send the slaves all changes of the tables now, because a switchover begins."""
        for outbox in self._outboxes:
            outbox.hurry()

    def role_changed(self) -> None:
        """End the connections of other epochs."""
        if not self._role.leads:
            self._acknowledged.clear()
        for epoch, scope in self._scopes.values():
            if epoch != self._role.epoch or not self._role.leads:
                scope.cancel()

    # -- one connection ---------------------------------------------------------------------------

    async def handle(self, stream: trio.abc.Stream) -> None:
        """Serve an accepted stream until it ends, and close it."""
        line = ReplicationConnection(stream)
        try:
            if self._connections >= CONNECTIONS_MAX:
                text = f"{self._connections} connections, limit {CONNECTIONS_MAX}"
                self._refusals.note(RefusedPeerError("limit", text), line.peer_address)
                return
            self._connections += 1
            try:
                await self._talk(line)
            finally:
                self._connections -= 1
        except RefusedPeerError as refused:
            self._refusals.note(refused, line.peer_address)
            await line.reject(refused.text)
        except RemoteProtocolError as error:
            self._refusals.note(RefusedPeerError("protocol", str(error)), line.peer_address)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass  # the peer has gone
        except OSError as error:
            self._refusals.note(RefusedPeerError("log", str(error)), line.peer_address)
        finally:
            await trio.aclose_forcefully(stream)

    async def _talk(self, line: ReplicationConnection) -> None:
        try:
            with trio.fail_after(HANDSHAKE_S):
                await line.accept_tls(self._network)
                hello = await greet_slave(line, self._keys, self._who, self._entropy)
        except trio.TooSlowError:
            text = f"it did not identify itself within {HANDSHAKE_S:g} s"
            raise RefusedPeerError("timeout", text) from None
        try:
            with trio.fail_after(self._streaming.silence_s):
                attach = await line.expect(Attach)
        except trio.TooSlowError:
            raise RefusedPeerError("timeout", "it did not report the state of its log") from None
        attached = await self._admit(line, hello, attach)
        epoch = Epoch(*attached.epoch)
        now = self._clock.monotonic()
        follower = Follower(hello.store_id, hello.replica_id, line.peer_address, epoch, now)
        follower.sent_offset = max(attached.common, attached.begin)
        await self._follow(line, follower, attached)

    async def _admit(self, line: ReplicationConnection, hello: Hello, attach: Attach) -> Attached:
        """Check the slave, and find the offset from which it follows. Raises `RefusedPeerError`."""
        role, own = self._role, self._who
        if not role.leads:
            raise RefusedPeerError("role", f"this replica is not the master (epoch {role.epoch})")
        if hello.store_id == role.store_id or hello.replica_id == own.replica_id:
            text = f"replica id {hello.replica_id}, store {hello.store_id}: those are this broker's"
            raise RefusedPeerError("duplicate", text)
        epoch = role.epoch
        claim = Claim(
            hello.store_id,
            Epoch(*attach.settled),
            Epoch(*attach.promised),
            attach.written_end,
            attach.fsynced_end,
        )
        why = role.refuse_attach(claim)
        if not why and claim.promised > epoch:
            why = f"it promised epoch {claim.promised}, this master leads in {epoch}"
        if why:
            raise RefusedPeerError("epoch", why)
        self._check_log(hello.store_id, attach)
        self._make_room(hello)
        self._store.write_out()
        lines = [EpochStart(Epoch(counter, by), start) for counter, by, start in attach.epochs]
        end = self._store.log.written_offset
        common = common_point(role.epochs, end, lines, attach.written_end)
        await self._compare(attach, common)
        crc_from, crc = await self._replica_log.tail_crc(common)
        if not self._leads_in(epoch):
            raise RefusedPeerError("role", "the epoch changed meanwhile, reconnect")
        return Attached(
            epoch=epoch,
            record=role.record,
            epochs=[(*one.epoch, one.start) for one in role.epochs][-wire.EPOCHS_MAX :],
            common=common,
            begin=self._store.log.min_offset,
            confirm=self._store.confirm_offset,
            crc_from=crc_from,
            crc=crc,
        )

    def _leads_in(self, epoch: Epoch) -> bool:
        return self._role.leads and self._role.epoch == epoch

    def _check_log(self, store_id: StoreId, attach: Attach) -> None:
        segment_bytes = self._store.log.segments.segment_bytes
        if attach.segment_bytes != segment_bytes:
            text = (
                f"its segments have {attach.segment_bytes} bytes, here {segment_bytes}: "
                "store.commit_log_segment_bytes must be equal in a pair"
            )
            raise RefusedPeerError("segment", text)
        end = attach.fsynced_end if self._store.is_sync else attach.written_end
        before = self._acknowledged.get(store_id, 0)
        may_lose = not self._store.is_sync and self._role.min_copies == 1  # in a power loss
        if end < before and not may_lose:
            text = (
                f"store {store_id} holds {end} bytes, but it acknowledged {before}: an old copy "
                "of its disk? Start it with an empty data directory"
            )
            raise RefusedPeerError("log", text)

    def _make_room(self, hello: Hello) -> None:
        now = self._clock.monotonic()
        if why := self._followers.refuse(hello.store_id, hello.replica_id, now):
            raise RefusedPeerError("duplicate", why)
        for other in list(self._followers.table.values()):
            if hello.store_id == other.store_id or hello.replica_id == other.replica_id:
                self._scopes[other.store_id][1].cancel()  # it has been silent for long
                self._drop(other)

    async def _compare(self, attach: Attach, common: int) -> None:
        """Verify the checksum of the slave's last bytes, if its log ends at the common point."""
        begin, end = attach.crc_from, attach.written_end
        if end - begin > CRC_BYTES:
            raise RemoteProtocolError(f"a checksum of {end - begin} bytes, limit {CRC_BYTES}")
        if common == end > begin >= self._store.log.min_offset:
            _, crc = await self._replica_log.tail_crc(common, begin)
            if crc != attach.crc:
                text = f"the logs differ within [{begin}, {end}), although their epochs agree"
                raise RefusedPeerError("log", text)

    async def _follow(
        self, line: ReplicationConnection, follower: Follower, attached: Attached
    ) -> None:
        """Stream until either side ends it."""
        follower.written = min(follower.sent_offset, attached.common)
        self._make_sure_alone(follower)
        outbox = Outbox(self._tables, lambda: self._news.set())  # noqa: PLW0108 -- it is replaced
        self._outboxes.append(outbox)
        self._followers.table[follower.store_id] = follower
        self._stats.attached += 1
        log.info(
            "replication.attached",
            peer=line.peer_address,
            replica=follower.replica_id,
            store=follower.store_id,
            common=attached.common,
            epoch=str(follower.epoch),
        )
        try:
            with trio.CancelScope() as scope:
                self._scopes[follower.store_id] = (follower.epoch, scope)
                await line.send(wire.encode(attached))
                await first_of(
                    lambda: self._stream_log(line, follower, outbox),
                    lambda: self._receive(line, follower),
                    lambda: line.watch(self._streaming.silence_s),
                )
        finally:
            self._outboxes.remove(outbox)
            outbox.close()
            self._drop(follower)
            lacks = self._store.log.max_offset - follower.written
            log.info("replication.detached", peer=line.peer_address, replica=follower.replica_id,
                     acked=follower.written, lacks=lacks)  # fmt: skip

    def _make_sure_alone(self, follower: Follower) -> None:
        """Refuse the slave if one with its ids attached while its checksum was computed."""
        for other in self._followers.table.values():
            if follower.store_id == other.store_id or follower.replica_id == other.replica_id:
                raise RefusedPeerError("duplicate", f"{other.address} attached meanwhile")

    def _drop(self, follower: Follower) -> None:
        if self._followers.table.get(follower.store_id) is follower:
            del self._followers.table[follower.store_id]
            self._scopes.pop(follower.store_id, None)

    # -- sending ----------------------------------------------------------------------------------

    async def _stream_log(
        self, line: ReplicationConnection, follower: Follower, outbox: Outbox
    ) -> None:
        collect_at, sent_confirm, speak_at = 0.0, -1, 0.0
        while True:
            if self._news.is_set():
                self._news = trio.Event()
            news, now = self._news, self._clock.monotonic()  # every later event sets `news`
            if now >= collect_at or outbox.is_urgent:
                for frame in outbox.collect():
                    await line.send(frame)
                collect_at = now + COLLECT_S
            behind = self._store.log.written_offset - follower.sent_offset
            if behind > 0 or now >= speak_at:
                sent_confirm = await self._send_chunk(line, follower, behind)
                speak_at = now + self._streaming.heartbeat_s
            if self._store.log.written_offset > follower.sent_offset:
                await trio.lowlevel.checkpoint()
                continue
            wake_at = min(speak_at, collect_at)
            if sent_confirm < follower.sent_offset:  # a chunk may come that carries the rest
                wake_at = min(wake_at, now + LINGER_S)
            with trio.move_on_at(wake_at):
                await news.wait()
            if self._store.confirm_offset != sent_confirm:
                speak_at = 0.0

    async def _send_chunk(
        self, line: ReplicationConnection, follower: Follower, behind: int
    ) -> int:
        """Send a chunk of the log or a heartbeat. Return the confirm offset that it carried."""
        if not behind:
            return await self._send_data(line, follower, b"")
        log_, position = self._store.log, follower.sent_offset
        if position < log_.min_offset:
            raise RefusedPeerError("log", f"byte {position} expired while it was being sent")
        size = min(behind, self._streaming.chunk_bytes)
        try:
            data = log_.read_nowait(position, size)
        except trio.WouldBlock:
            data = await log_.read(position, size)
        if not data:
            raise RefusedPeerError("log", f"byte {position} expired while it was being sent")
        confirm = await self._send_data(line, follower, data)
        if behind > self._streaming.level_bytes:
            await trio.sleep(len(data) / self._streaming.catch_up_bytes_per_s)
        return confirm

    async def _send_data(self, line: ReplicationConnection, follower: Follower, data: bytes) -> int:
        store, offset = self._store, follower.sent_offset
        end, confirm = store.log.written_offset, store.confirm_offset
        messages = self.counts.between(offset, end)
        wall_ms = self._clock.wall_ms()
        chunk = Chunk(follower.epoch, offset, confirm, end, messages, wall_ms, data)
        follower.sent_offset = offset + len(data)
        await line.push(*wire.encode_chunk(chunk))
        self._stats.bytes_sent += len(data)
        return confirm

    # -- receiving --------------------------------------------------------------------------------

    async def _receive(self, line: ReplicationConnection, follower: Follower) -> None:
        while True:
            message = await line.hear()
            if message is None:
                return
            if isinstance(message, Ack):
                self._apply_ack(message, follower)
            elif isinstance(message, Metadata):
                self._merge(message)
                await trio.lowlevel.checkpoint()  # many parts may have come in one read
            else:
                raise RemoteProtocolError(f"{type(message).__name__} from a slave")

    def _apply_ack(self, ack: Ack, follower: Follower) -> None:
        if why := follower.problem(ack, follower.sent_offset):
            raise RefusedPeerError("ack", why)
        now, sync = self._clock.monotonic(), self._store.is_sync
        if not follower.acks:
            self._refusals.forget(follower.address)
        self._followers.acked(follower, ack, self._store.log.max_offset, now)
        if ack.settled:
            held = follower.held(fsynced=sync)
            self._acknowledged[follower.store_id] = held
        self._role.followed(follower.store_id, ack.fsynced)
        self._acks.release()

    def _merge(self, part: Metadata) -> None:
        end = end_of(Epoch(*part.epoch), self._role.epochs, self._store.log.max_offset)
        try:
            self._inbox.merge(part, self._replica_log.ends_before(end))
        except Refused as refusal:
            raise RefusedPeerError("metadata", refusal.remark) from None
