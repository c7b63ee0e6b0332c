"""Copies the commit log of an Apache master byte for byte, and its tables every second.

    ask for its settings ───▶ report where to begin ─▶ compare the overlap ─▶ append, report, …
       ▲                                                   │ differs
       └────── wait a little ◀── anything wrong ◀── cut, the tail in a side file

`ApacheFollower` runs this during a migration, until the broker is promoted. The *overlap* is the
end of this log, which is fetched again and compared with the master's. A second task copies the
tables: topics, groups and offsets. Neither task changes anything on the master.

Consumers see all that was received, because an Apache master sends no confirm offset. The log
always ends at a whole record, so a promotion has nothing to repair.

A log that was not made by following (a copied store, or a wrong directory) is compared like
any other. It is never cut, because a difference means that an operator chose the wrong store.
"""

from collections.abc import Awaitable, Callable
from typing import Final, final

import structlog
import trio

from broker_trio.broker.apache.start import (
    FIRST_BYTE,
    OVERLAP_BYTES,
    WIDER,
    Beginning,
    MasterFacts,
    beginning,
    why_not,
)
from broker_trio.broker.apache.tables import LOST, MasterTables
from broker_trio.broker.pair.stream.limits import first_of
from broker_trio.broker.pair.stream.refusals import RefusedPeerError, check_plaintext
from broker_trio.broker.pair.stream.table_sync import Tables
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.seams import Clock
from broker_trio.store.replica import Splitter
from broker_trio.store.store import Store
from broker_trio.wire import classic_ha as wire

RETRY_S: Final = (0.2, 0.5, 1.0, 2.0)
CONNECT_S: Final = 3.0
READ_BYTES: Final = 256 << 10
TABLES_S: Final = 1.0
TABLES_SHARE: Final = 10  # after a slow round, the pause is its duration times this factor
TABLES_S_MAX: Final = 2.0  # the longest pause, because a master that stalled has the most changes
UNFLUSHED_BYTES_MAX: Final = 64 << 20
IDLE_S: Final = 1.0  # A master that has sent no record for this long has none left to send.
CLOSED_WITHIN_S: Final = 8.0  # This allows for one pause between requests, and one that times out.

log = structlog.get_logger("classic")


@final
class MasterWatch:
    """Holds what is known of the master, for the status and for the checks of a promotion."""

    def __init__(self) -> None:
        self.facts: MasterFacts | None = None
        self.following = False
        self.end = 0  # the end of the master's log, when last asked
        self.asked_at = self.moved_at = float("-inf")  # when it was asked, and when `end` changed
        self.tables_at = self.caught_up_at = self.heard_at = float("-inf")
        self.away = True  # the last request had no response
        self.closed_at = float("-inf")  # since then its client port refuses connections
        self.grew_at = float("-inf")  # when the last bytes of its log came
        self.idle_close_at = float("-inf")  # when it closed a stream that had nothing left to send
        self.problem = ""
        self.sessions = self.cuts = self.cut_bytes = self.bytes_received = 0

    def ended_at(self, end: int, own_end: int, now: float) -> None:
        """Note where the master reported its log to end."""
        if own_end >= end:
            self.caught_up_at = now
        if end != self.end:
            self.end = end
            self.moved_at = now
        self.asked_at = now
        self.away = False
        self.closed_at = float("-inf")

    def note_failure(self, error: Exception, now: float) -> None:
        """Note that a request to the master failed."""
        self.away = True
        is_first = self.closed_at == float("-inf")
        if is_first and isinstance(error.__cause__, ConnectionRefusedError):
            self.closed_at = now

    def note_stream_closed(self, now: float) -> None:
        """Note that the master has closed the replication connection."""
        if self.following and now - self.grew_at >= IDLE_S:
            self.idle_close_at = now

    @property
    def has_stopped_idle(self) -> bool:
        """Whether the master was seen to close both its ports, with all of its log sent.

        One that was out of reach for a while before that may have taken more messages.
        """
        was_in_reach = 0 <= self.closed_at - self.asked_at <= CLOSED_WITHIN_S
        return was_in_reach and self.idle_close_at >= max(self.asked_at, self.grew_at)


@final
class ClassicSlave:
    """Follows the Apache master that serves clients at `address`."""

    def __init__(
        self,
        store: Store,
        tables: Tables,
        client: RemotingClient,
        network: TlsNetwork,
        clock: Clock,
        address: str,
        ha_address: str,
        *,
        broker_name: str,
        cluster: str,
        may_cut: Callable[[], bool],
        followed: Callable[[], Awaitable[None]],
    ) -> None:
        """Prepare to follow. `ha_address` overrides the master's replication address.

        `may_cut` returns whether this log was created by following, and `followed` saves that fact.
        """
        self._store = store
        self._replica_log = store.replica()
        self._network = network
        self._clock = clock
        self._address = address
        self._ha_address = ha_address
        self._name = broker_name
        self._cluster = cluster
        self._may_cut = may_cut
        self._followed = followed
        self._all = tables
        self.master = MasterTables(client, address, tables)
        self._overlap = OVERLAP_BYTES
        self._news = trio.Event()
        self._heard = trio.Event()
        self._began = 0  # the offset at which the comparison began
        self._next = 0  # the offset that the next byte of the stream must have
        self._splitter: Splitter | None = None  # None until a session has compared own bytes
        self.watch = MasterWatch()
        self.on_source: list[Callable[[], None]] = []  # called after attaching to the master

    @property
    def source(self) -> object | None:
        """Return the master while it is followed, so that clients are redirected to it."""
        return self.watch.facts if self.watch.following else None

    def progressed(self) -> None:
        """Wake the reporting task, because something was written or flushed."""
        self._news.set()

    async def run(self) -> None:
        """Follow until cancelled. Raises `StoreFailed`."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_tables)
            await self._keep_following()

    async def answers(self) -> bool:
        """Return whether the master responds to a request now."""
        try:
            await self.master.facts()
        except LOST as lost:
            self.watch.note_failure(lost, self._clock.monotonic())
            return False
        return True

    def close(self) -> None:
        """Clean up after `run` was cancelled."""
        self.watch.following = False
        self.master.close()

    # -- the log ----------------------------------------------------------------------------------

    async def _keep_following(self) -> None:
        """Reconnect whenever a session ends, and record in `watch` how it ended.

        The checks of a promotion need to know whether the master closed or reset the replication
        connection (`note_stream_closed`), or failed to respond properly (`LOST`). A refusal, as for
        a log that differs, is only shown. The pause grows while sessions receive nothing.
        """
        failures = 0
        while True:
            watch = self.watch
            received = watch.bytes_received
            try:
                await self._session()
                watch.note_stream_closed(self._clock.monotonic())
                problem = "it closed the connection"
            except (RefusedPeerError, Refused) as refused:
                problem = str(refused)
            except LOST as lost:
                watch.note_failure(lost, self._clock.monotonic())
                problem = str(lost) or type(lost).__name__
            except (trio.BrokenResourceError, trio.ClosedResourceError, OSError) as error:
                if isinstance(error, trio.BrokenResourceError):
                    watch.note_stream_closed(self._clock.monotonic())
                problem = str(error) or type(error).__name__
            if problem != watch.problem or watch.following:
                log.warning("classic.not_following", master=self._address, problem=problem)
            watch.problem = problem
            watch.following = False
            failures = failures + 1 if watch.bytes_received == received else 0
            await trio.sleep(RETRY_S[min(failures, len(RETRY_S) - 1)])

    async def _session(self) -> None:
        """Follow for one connection, until the master closes it."""
        facts = self.watch.facts = await self.master.facts()
        self.watch.ended_at(facts.end, self._store.log.max_offset, self._clock.monotonic())
        store = self._store
        why = why_not(
            facts,
            broker_name=self._name,
            cluster=self._cluster,
            segment_bytes=store.log.segments.segment_bytes,
        )
        if why:
            raise RefusedPeerError("cluster", why)
        low = store.log.min_offset
        end = store.log.max_offset
        found = beginning(low, end, facts, self._overlap)
        if isinstance(found, str):
            raise RefusedPeerError("log", found)
        await store.queues.delay_levels.take(facts.delay_levels_s)
        if found.anew:
            await self._replica_log.begin_at(found.at)
        ha_address = self._ha_address or f"{self._address.rpartition(':')[0]}:{facts.ha_port}"
        with trio.fail_after(CONNECT_S):
            stream = await self._network.plain.connect(ha_address)
        try:
            check_plaintext(self._network.settings, getattr(stream, "peer_address", ha_address))
            await self._follow(stream, found)
        finally:
            self._splitter = None
            await trio.aclose_forcefully(stream)

    async def _follow(self, stream: trio.abc.Stream, found: Beginning) -> None:
        self._heard = trio.Event()
        self._began = self._next = found.at
        self.watch.sessions += 1
        # The master may have lost deliveries that it had reported.
        await self._all.rewind(self._replica_log, self._store.log.max_offset)
        await stream.send_all(wire.encode_report(found.first_report))
        if found.at == 0:
            await self._take(FIRST_BYTE)
        log.info("classic.attached", master=self._address, at=found.at,
                 own_end=self._store.log.max_offset, master_end=self.watch.end)  # fmt: skip
        await first_of(lambda: self._receive(stream), lambda: self._report(stream))

    async def _receive(self, stream: trio.abc.Stream) -> None:
        """Take the master's chunks of the log, until it closes the connection."""
        store = self._store
        watch = self.watch
        chunks = wire.Chunks(store.log.segments.segment_bytes)
        while True:
            try:
                with trio.fail_after(wire.SILENCE_S):
                    data = await stream.receive_some(READ_BYTES)
            except trio.TooSlowError:
                text = f"nothing was received from it for {wire.SILENCE_S:g} s"
                raise RemoteProtocolError(text) from None
            if not data:
                return
            chunks.receive_data(data)
            while (piece := chunks.next_piece()) is not None:
                if piece.offset != self._next:
                    text = f"a chunk at {piece.offset}, the next byte here is {self._next}"
                    raise RemoteProtocolError(text)
                if piece.data:  # A piece without data is a heartbeat.
                    watch.grew_at = self._clock.monotonic()
                    await self._take(piece.data)
            store.write_out()
            watch.bytes_received += len(data)
            watch.problem = ""
            watch.heard_at = self._clock.monotonic()
            if not watch.following:  # These were the first bytes of this session.
                watch.following = True
                for hook in self.on_source:
                    hook()
            self._heard.set()
            self._news.set()
            if store.log.unflushed_bytes > UNFLUSHED_BYTES_MAX:
                await self._replica_log.flushed(store.log.max_offset)

    async def _take(self, data: bytes) -> None:
        """Compare the received bytes that this log already has, and append the rest."""
        if self._splitter is None:
            data = await self._compare(data)
        self._next += len(data)
        if self._splitter is not None:
            for whole in self._splitter.feed(data):
                self._replica_log.append(whole)

    async def _compare(self, data: bytes) -> bytes:
        """Return the bytes past this log's end. Raises `RefusedPeerError` if the others differ."""
        own = self._store.log
        while data and self._next < own.max_offset:
            mine = await own.read(self._next, min(len(data), own.max_offset - self._next))
            if not mine:
                raise RefusedPeerError("log", f"byte {self._next} expired while it was compared")
            if mine != data[: len(mine)]:
                same = next(at for at, byte in enumerate(mine) if byte != data[at])
                await self._handle_divergence(self._next + same)
            self._next += len(mine)
            data = data[len(mine) :]
        if self._next >= own.max_offset:
            # The whole overlap is equal, so appending begins. A log that was not made by following
            # has proven to be the master's, and may be cut from here on.
            self._splitter = self._replica_log.splitter()
            self._overlap = OVERLAP_BYTES
            if not self._may_cut():
                await self._followed()
        return data

    async def _handle_divergence(self, differs: int) -> None:
        """Cut the log where it `differs`, if that is safe. Always raises `RefusedPeerError`."""
        low = self._store.log.min_offset
        end = self._store.log.max_offset
        common = await self._replica_log.boundary_before(differs)
        text = f"the master's log differs at {differs}"
        if not self._may_cut():
            text += ", and this log was not replicated from it: is it the right data directory?"
        elif common < self._began:  # The logs may also differ before the compared part.
            self._overlap *= WIDER
            text += "; more is compared"
        elif common <= low:
            text += ", from this log's first record on: follow with an empty data directory"
        else:
            log.warning("classic.diverged", common=common, end=end, bytes=end - common)
            await self._all.rewind(self._replica_log, common)
            await self._replica_log.cut(common)
            self._all.offsets.clamp(self._store.queues.next_offset)
            self.watch.cuts += 1
            self.watch.cut_bytes += end - common
            text += f": {end - common} bytes went to a side file"
        raise RefusedPeerError("log", text)

    async def _report(self, stream: trio.abc.Stream) -> None:
        """Keep reporting this log's end to the master.

        The reports begin after the master's first bytes: an earlier one would move its start.
        """
        await self._heard.wait()
        sent = -1
        speak_at = 0.0
        while True:
            self._news = trio.Event()
            news = self._news
            end = self._store.own_end
            if end != sent or trio.current_time() >= speak_at:
                await stream.send_all(wire.encode_report(end))
                sent = end
                speak_at = trio.current_time() + wire.HEARTBEAT_S
            with trio.move_on_at(speak_at):  # the master's heartbeats set `news`, too
                await news.wait()

    # -- the tables -------------------------------------------------------------------------------

    async def _keep_tables(self) -> None:
        problem = ""
        while True:
            begun = self._clock.monotonic()
            facts = self.watch.facts
            if facts is not None and facts.broker_name == self._name:
                try:
                    end = await self.master.round(lambda: self._splitter)
                except (*LOST, Refused, OSError) as error:
                    self.watch.note_failure(error, self._clock.monotonic())
                    if str(error) != problem:
                        problem = str(error)
                        log.warning("classic.tables", master=self._address, problem=problem)
                else:
                    now = self._clock.monotonic()
                    self.watch.ended_at(end, self._store.log.max_offset, now)
                    self.watch.tables_at = now
                    problem = ""
            took = self._clock.monotonic() - begun
            await trio.sleep(min(max(TABLES_S, took * TABLES_SHARE), TABLES_S_MAX))
