"""The slave's side of the stream finds the master, cuts what diverged, and copies the commit log.

    connect ─▶ prove ─▶ ATTACH ─▶ take the record ─▶ same checksum? ─▶ save the tail, cut
       ▲                                                                        │
       └──── wait a little ◀── anything wrong ◀── chunks: epoch line, log, ack ◀┘

One task receives and appends, and one acks. An ack says how much is written and fsynced, and
whether it counts (failover rule 11). With SYNC_FLUSH it is sent after the fsync, and else after the
write. A full or slow disk stops the reading, and so the master's sending. At most one record is
buffered.

Consumers read only up to the master's confirm offset.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, final

import structlog
import trio

from broker_trio.broker.pair.confirmed import Confirmed
from broker_trio.broker.pair.role import PairRole
from broker_trio.broker.pair.stream.common_point import end_of
from broker_trio.broker.pair.stream.connection import (
    HANDSHAKE_S,
    ReplicationConnection,
    greet_master,
)
from broker_trio.broker.pair.stream.limits import Shared, first_of
from broker_trio.broker.pair.stream.refusals import RefusedPeerError
from broker_trio.broker.pair.stream.table_sync import TableInbox, Tables, contribution
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import Epoch, EpochStart
from broker_trio.store.replica import CRC_BYTES, ReplicaLog, Splitter
from broker_trio.store.store import Store
from broker_trio.wire import replication as wire
from broker_trio.wire.replication import Ack, Attach, Attached, Chunk, Metadata

RETRY_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0)
HURRY_S: Final = 0.5
HURRIED_RETRY_S: Final = 0.02
CONNECT_S: Final = 3.0
ATTACH_S: Final = 30.0
UNFLUSHED_BYTES_MAX: Final = 64 << 20  # received and not on disk yet; then reading pauses
UNHEARD: Final = -1  # stands for the master's log end until its first chunk arrives
HOLD_S: Final = 0.2  # the time to make a record before following resumes
NEVER: Final = float("-inf")
FOR_EVER: Final = float("inf")

log = structlog.get_logger("replication")


@final
class FollowedMaster:
    """Holds the state of the attached master, and how far this slave is behind it."""

    def __init__(self, address: str, epoch: Epoch, now: float) -> None:
        self.address, self.epoch = address, epoch
        self.attached_at = self.level_at = now
        self.end = UNHEARD
        self.confirm = 0
        self.messages = self.appended_before = 0


@final
class Slave:
    """Follows the peer that leads, while this replica does not."""

    def __init__(
        self,
        store: Store,
        replica_log: ReplicaLog,
        role: PairRole,
        tables: Tables,
        shared: Shared,
        peers: Sequence[str],
        confirmed: Confirmed,
    ) -> None:
        self._store, self._replica_log, self._role, self._tables = store, replica_log, role, tables
        self._clock, self._network, self._entropy = shared.clock, shared.network, shared.entropy
        self._who, self._keys, self._streaming = shared.who, shared.keys, shared.streaming
        self._refusals, self._stats = shared.refusals, shared.stats
        self._peers, self._confirmed = tuple(peers), confirmed
        self.source: FollowedMaster | None = None
        self.problems: dict[str, str] = {}  # the last problem with each peer
        self.on_source: list[Callable[[], None]] = []  # called after attaching to a master
        self._changed = trio.Event()
        self._scope: trio.CancelScope | None = None
        self._idle = trio.Event()
        self._hold_until, self._closed = NEVER, False
        self._hurry_until = NEVER
        self._epoch: Epoch | None = None
        self._news = trio.Event()
        self._speak = False
        self._flushed = -1

    # -- events of this broker --------------------------------------------------------------------

    def wake_acks(self) -> None:
        """Wake the acking task if something was flushed, or written where that suffices."""
        if self.source is not None and (
            self._flushed != self._store.log.flushed_offset or not self._store.is_sync
        ):
            self._flushed = self._store.log.flushed_offset
            self._news.set()

    def role_changed(self) -> None:
        """Start to follow, or end a connection of another epoch."""
        self._changed.set()
        self._changed = trio.Event()
        self._news.set()
        scope, epoch = self._scope, self._epoch
        if scope is not None and (
            self._role.leads or (epoch is not None and epoch != self._role.epoch)
        ):
            scope.cancel()

    def hurry(self) -> None:
        """Retry quickly for a moment: sends wait, and a master refuses slaves while it saves."""
        self._hurry_until = self._clock.monotonic() + HURRY_S

    async def hold(self) -> None:
        """Stop following until `let_go`. Nothing is appended once this returns."""
        self._hold_until = FOR_EVER
        while self._scope is not None:
            self._scope.cancel()
            await self._idle.wait()

    async def close(self) -> None:
        """Stop following for good, even if `let_go` is called."""
        self._closed = True
        await self.hold()

    def let_go(self) -> None:
        """Follow again after `HOLD_S`, so that a new record can be made first."""
        self._hold_until = self._clock.monotonic() + HOLD_S
        self._changed.set()
        self._changed = trio.Event()

    # -- finding a master -------------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow until cancelled. Raises `StoreFailed`."""
        task_status.started()
        failures = 0
        while True:
            if not self._may_follow():
                held_s, changed = self._hold_until - self._clock.monotonic(), self._changed
                with trio.move_on_after(held_s if held_s > 0 else FOR_EVER):
                    await changed.wait()
                continue
            for peer in self._peers:
                if not self._may_follow():
                    break
                failures = 0 if await self._try(peer) else failures + 1
                pause = RETRY_S[min(failures // len(self._peers), len(RETRY_S) - 1)]
                if self._clock.monotonic() < self._hurry_until:
                    failures, pause = 0, HURRIED_RETRY_S
                changed = self._changed
                with trio.move_on_after(pause * self._entropy.uniform(0.8, 1.2)):
                    await changed.wait()

    def _may_follow(self) -> bool:
        held = self._closed or self._hold_until > self._clock.monotonic()
        return bool(self._peers) and not self._role.leads and not held

    async def _try(self, peer: str) -> bool:
        """Follow a peer for one connection. Return whether this slave attached."""
        followed = False
        try:
            with trio.CancelScope() as self._scope:
                with trio.fail_after(CONNECT_S):
                    stream = await self._network.connect(peer)
                try:
                    followed = await self._talk(ReplicationConnection(stream), peer)
                finally:
                    await trio.aclose_forcefully(stream)
        except RefusedPeerError as refused:
            self._refusals.note(refused, peer)
            self._problem(peer, refused.text)
        except RemoteProtocolError as error:
            self._refusals.note(RefusedPeerError("protocol", str(error)), peer)
            self._problem(peer, str(error))
        except Refused as refusal:
            self._problem(peer, refusal.remark)
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError) as error:
            self._problem(peer, f"{type(error).__name__} {error}")
        except OSError as error:
            self._problem(peer, str(error))
        finally:
            followed = followed or self.source is not None
            self._scope = self._epoch = self.source = None
            self._role.detached()
            idle, self._idle = self._idle, trio.Event()
            idle.set()
        return followed

    def _problem(self, peer: str, problem: str) -> None:
        self._stats.failed_attempts += 1
        if problem != self.problems.get(peer) or self.source is not None:
            log.info("replication.not_following", peer=peer, problem=problem)
        self.problems[peer] = problem

    async def _talk(self, line: ReplicationConnection, peer: str) -> bool:
        with trio.fail_after(HANDSHAKE_S):
            await greet_master(line, self._keys.in_use, self._who, self._entropy)
        with trio.fail_after(ATTACH_S):
            attached = await self._attach(line)
        tables, offsets = self._tables, self._tables.offsets
        ended = end_of(offsets.epoch, self._role.epochs, self._store.log.max_offset)
        await self._join(attached)
        # Consumer offsets are copied before the master's replace them. Those of an epoch that
        # continued past the common point are dropped: they mean other messages now (rule 16).
        own = contribution(tables) if ended <= attached.common else iter(())
        offsets.enter(Epoch(*attached.epoch), self._store.queues.next_offset)
        now = self._clock.monotonic()
        source = self.source = FollowedMaster(peer, Epoch(*attached.epoch), now)
        source.appended_before = self._replica_log.appended_count
        self._stats.attached += 1
        for tell in self.on_source:
            tell()
        log.info("replication.following", peer=peer, epoch=str(source.epoch),
                 common=attached.common, begin=self._store.log.max_offset)  # fmt: skip
        inbox = TableInbox(tables)
        try:
            await first_of(
                lambda: self._receive(line, source, attached, inbox),
                lambda: self._send_acks(line, source, own),
                lambda: line.watch(self._streaming.silence_s),
            )
        finally:
            inbox.hide_deleted()  # this slave may be promoted before it has caught up
        return True

    # -- attaching --------------------------------------------------------------------------------

    async def _attach(self, line: ReplicationConnection) -> Attached:
        role, store = self._role, self._store
        store.write_out()
        end = store.log.max_offset
        crc_from, crc = await self._replica_log.tail_crc(end)
        await role.persisted()  # no await may follow: ATTACH must state what is on disk
        attach = Attach(
            settled=role.settled,
            promised=role.epoch,
            epochs=[(*one.epoch, one.start) for one in role.epochs][-wire.EPOCHS_MAX :],
            written_end=end,
            fsynced_end=store.log.flushed_offset,
            segment_bytes=store.log.segments.segment_bytes,
            crc_from=crc_from,
            crc=crc,
        )
        await line.send(wire.encode(attach))
        attached = await line.expect(Attached)
        if why := await role.take(attached.record):
            raise RefusedPeerError("record", why)
        if role.leads or role.epoch != attached.epoch:
            text = f"it leads in {Epoch(*attached.epoch)}, promised here is {role.epoch}"
            raise RefusedPeerError("epoch", text)
        self._epoch = role.epoch
        return attached

    async def _join(self, attached: Attached) -> None:
        """Make this log a prefix of the master's."""
        store, role, common = self._store, self._role, attached.common
        end = store.log.max_offset
        if common > end:
            raise RemoteProtocolError(f"a common point {common} beyond this log's end {end}")
        if common - attached.crc_from > CRC_BYTES:
            raise RemoteProtocolError(f"a checksum of {common - attached.crc_from} bytes")
        if common > attached.crc_from >= store.log.min_offset:
            _, crc = await self._replica_log.tail_crc(common, attached.crc_from)
            if crc != attached.crc:
                text = (
                    f"the logs differ within [{attached.crc_from}, {common}), although their "
                    "epochs agree: follow it with an empty data directory"
                )
                raise RefusedPeerError("log", text)
        if common < end:
            await self._cut(common, attached.begin)
        else:
            # An earlier master may have told of deliveries behind this end.
            await self._tables.rewind(self._replica_log, end)
        if attached.begin > common:
            await self._show_at_most(0)
            await role.cut(0)
            await self._replica_log.begin_at(attached.begin)
        await role.cut(store.log.max_offset)  # drops the epochs in which nothing was written
        self._tables.offsets.clamp(store.queues.next_offset)
        store.bound = attached.confirm
        store.dispatch()

    async def _cut(self, common: int, begin: int) -> None:
        """Cut the epoch list, then the log: a missing entry comes again, an extra one is false."""
        low, end = self._store.log.min_offset, self._store.log.max_offset
        if begin <= common < low:
            text = (
                f"the logs diverged at {common}, before this one begins ({low}): follow the "
                "master with an empty data directory"
            )
            raise RefusedPeerError("log", text)
        log.warning("replication.diverged", common=common, end=end, bytes=end - common)
        await self._tables.rewind(self._replica_log, max(common, low))
        await self._show_at_most(common)
        await self._role.cut(common)
        await self._replica_log.cut(max(common, low))
        self._stats.cut_bytes += end - max(common, low)

    async def _show_at_most(self, end: int) -> None:
        """Hide the log after `end`, also across a crash, before it is cut. Raises `OSError`."""
        self._store.bound = min(self._store.bound, end)
        await self._confirmed.lower(end)

    # -- following --------------------------------------------------------------------------------

    async def _receive(
        self,
        line: ReplicationConnection,
        source: FollowedMaster,
        attached: Attached,
        inbox: TableInbox,
    ) -> None:
        splitter = self._replica_log.splitter()
        lines = self._lines_to_come(attached)
        while True:
            message = await line.hear()
            if message is None:
                return
            if isinstance(message, Chunk):
                await self._append_chunk(message, source, splitter, lines)
            elif isinstance(message, Metadata):
                inbox.take(message)
                await trio.lowlevel.checkpoint()  # many parts may have come in one read
            elif isinstance(message, wire.Rejection):
                raise RefusedPeerError(
                    "role", f"the master closes the connection: {message.reason[:300]}"
                )
            else:
                raise RemoteProtocolError(f"{type(message).__name__} from a master")
            inbox.apply_deletions()
            if inbox.gone:
                await self._drop_queues(inbox.gone)

    async def _drop_queues(self, gone: dict[str, int]) -> None:
        """Delete the consume queues of deleted topics. The stream waits meanwhile."""
        queues, topics = self._store.queues, self._tables.topics
        for topic, log_end in list(gone.items()):
            if queues.dispatched_offset < log_end:
                continue
            del gone[topic]
            wanted = topic in topics.table or topics.is_system(topic)
            if not wanted and not self._replica_log.came_back(topic, log_end):
                await queues.delete_topic(topic, log_end)

    def _lines_to_come(self, attached: Attached) -> list[EpochStart]:
        """Return the entries of the master's epoch list that are newer than this log's."""
        own = self._role.epochs
        last = own[-1].epoch if own else None
        lines = [EpochStart(Epoch(counter, by), start) for counter, by, start in attached.epochs]
        return [line for line in lines if last is None or line.epoch > last]

    async def _append_chunk(
        self, chunk: Chunk, source: FollowedMaster, splitter: Splitter, lines: list[EpochStart]
    ) -> None:
        store = self._store
        if chunk.epoch != source.epoch:
            text = f"a chunk in epoch {Epoch(*chunk.epoch)} on a connection in {source.epoch}"
            raise RefusedPeerError("epoch", text)
        if chunk.offset != splitter.next_offset:
            raise RemoteProtocolError(
                f"a chunk at {chunk.offset}, the next byte here is {splitter.next_offset}"
            )
        if chunk.data:
            while lines and lines[0].start < chunk.offset + len(chunk.data):
                await self._role.entered(lines.pop(0))
            for whole in splitter.feed(chunk.data):
                self._replica_log.append(whole)
            store.write_out()
            self._stats.bytes_received += len(chunk.data)
        else:
            self._speak = True
        store.raise_bound(chunk.confirm)
        if self.problems.pop(source.address, None):
            self._refusals.forget(source.address)
        self._note(chunk, source)
        if not chunk.data:
            self._news.set()
        if store.log.unflushed_bytes > UNFLUSHED_BYTES_MAX:
            await self._replica_log.flushed(store.log.max_offset)

    def _note(self, chunk: Chunk, source: FollowedMaster) -> None:
        """Note how far this slave is behind, for its status and metrics."""
        source.end, source.confirm = chunk.end, chunk.confirm
        behind = chunk.messages if chunk.end > self._store.log.max_offset else 0
        source.messages, source.appended_before = behind, self._replica_log.appended_count
        if self._store.log.max_offset >= chunk.end:
            source.level_at = self._clock.monotonic()

    async def _send_acks(
        self, line: ReplicationConnection, source: FollowedMaster, own: Iterator[bytes]
    ) -> None:
        """Send an ack whenever this log advances, and for each heartbeat of the master."""
        for frame in own:
            await line.send(frame)
        role, log_ = self._role, self._store.log
        told: tuple[int, bool] | None = None
        while True:
            news = self._news = trio.Event()  # every later event sets it
            await role.level(log_.flushed_offset)  # a handover waits for it, too
            written, fsynced = log_.written_offset, log_.flushed_offset
            settled = role.may_ack(source.epoch)
            state = (fsynced if self._store.is_sync else written, settled)
            if state != told or self._speak:
                self._speak = False
                ack = Ack(role.store_id, source.epoch, written, fsynced, settled)
                await line.push(wire.encode_ack(ack))
                told = state
            if not settled and fsynced < written and self._clock.monotonic() < self._hurry_until:
                # Sends wait until this record settles, which needs the log on disk (rule 11).
                await self._replica_log.flushed(written)
            else:
                await news.wait()
