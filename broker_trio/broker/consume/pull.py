"""Answers PULL_MESSAGE (11) and LITE_PULL_MESSAGE (361), or holds them until a message arrives.

The checks and the reading are in reading.py. A pull's first attempt may commit an
offset and may be held; the attempt after a wake-up does neither. Records are sent undecoded, as the
commit log has them. *Cold* messages, which are not in the page cache, are read off the event loop.
If that read finds nothing, the pull is held, unless a message arrived meanwhile.

A pull that waited, held or cold, while its group changed a filter is sent back to its own offset.
An answer by the old filter would move the consumer past messages that the new one wants.

The pull of a paused group commits its offset, and is held as if its queue had no more messages. It
never reads afterwards, so that the next pull obeys a reset that was made during the pause.

Each answer names the replica for the next pull (`suggestWhichBrokerId`). That is the master, or an
in-sync slave if the consumer is far behind or the master is loaded, to spare the master cold reads
(`pull.slave_read_enable`). The limits and the rules for a slave are in slave_reads.py.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, final

import msgspec
import trio

from broker_trio.broker.config import BrokerConfig, Settings
from broker_trio.broker.consume.held_pulls import PAUSED_OFFSET, HeldPull, HeldPulls
from broker_trio.broker.consume.reading import (
    BROADCASTING,
    BROKER,
    ConsumerReader,
    Wanted,
    forbidden,
    note_undelivered,
    parse_subscription,
    wanted_by,
)
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.consume.sql_filters import SqlFilters
from broker_trio.broker.metrics.counters import BrokerStats
from broker_trio.broker.pair.slave_reads import (
    REDIRECT_MS,
    STAY_SHARE,
    SlaveService,
)
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.broker.tables.offsets import NONE, ConsumerOffsets
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import is_paused
from broker_trio.model.subscription import SubscriptionData
from broker_trio.remoting.dispatch import PARKED, Later, Parked, Request, Response, Route
from broker_trio.runtime.loop_lag import LoopLag
from broker_trio.runtime.seams import Clock
from broker_trio.store.log.reader import GetResult, GetStatus
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import SUB, named
from broker_trio.wire.frames.command import Ext
from broker_trio.wire.headers.pull import PullMessageRequestHeader

LITE_PULL: Final = int(RequestCode.LITE_PULL_MESSAGE)
PULL_CODES: Final = frozenset({int(RequestCode.PULL_MESSAGE), LITE_PULL})
COMMIT_OFFSET: Final = 1
SUSPEND: Final = 2
SUBSCRIPTION: Final = 4
MASTER: Final = "0"
COUNT_MAX: Final = 1_024
SHORT_POLL_MS: Final = 1_000  # the longest hold without long polling
COLD_NOW_LOADED: Final = 8  # with so many pulls waiting for the disk, the broker counts as loaded

_CODE_OF: Final = {
    GetStatus.NO_MATCHED_MESSAGE: ResponseCode.PULL_RETRY_IMMEDIATELY,
    GetStatus.MESSAGE_WAS_REMOVING: ResponseCode.PULL_RETRY_IMMEDIATELY,
    GetStatus.OFFSET_TOO_SMALL: ResponseCode.PULL_OFFSET_MOVED,
    GetStatus.OFFSET_OVERFLOW_BADLY: ResponseCode.PULL_OFFSET_MOVED,
    GetStatus.OFFSET_RESET: ResponseCode.PULL_OFFSET_MOVED,
    GetStatus.OFFSET_OVERFLOW_ONE: ResponseCode.PULL_NOT_FOUND,
    GetStatus.OFFSET_FOUND_NULL: ResponseCode.PULL_NOT_FOUND,
}
"""The codes of pulls without messages. That of an empty queue depends on the offset asked for."""
_NO_PLACE: Final = frozenset(
    {
        GetStatus.OFFSET_TOO_SMALL,
        GetStatus.OFFSET_OVERFLOW_BADLY,
        GetStatus.NO_MATCHED_LOGIC_QUEUE,
        GetStatus.NO_MESSAGE_IN_QUEUE,
    }
)
"""With these statuses a slave does not correct the offset: the master may have the messages."""


@final
class PullRequests:
    """Handles the pull requests of one broker."""

    def __init__(
        self,
        *,
        store: Store,
        role: BrokerRole,
        clock: Clock,
        reader: ConsumerReader,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        sessions: Sessions,
        held: HeldPulls,
        sql: SqlFilters,
        stats: BrokerStats,
        config: BrokerConfig,
        settings: Settings,
        lag: LoopLag,
    ) -> None:
        self._store, self._clock, self._reader, self._groups = store, clock, reader, groups
        self._offsets, self._sessions, self._held, self._stats = offsets, sessions, held, stats
        self._config, self._settings, self._sql = config.pull, settings, sql
        self._role, self._lag, self._cold_now = role, lag, 0

    def routes(self) -> tuple[Route[PullMessageRequestHeader], ...]:
        rights = named(SUB, "topic", "consumerGroup")
        processors = {RequestCode.PULL_MESSAGE: "pull", RequestCode.LITE_PULL_MESSAGE: "lite_pull"}
        return tuple(
            Route(code, PullMessageRequestHeader, self.handle_pull, rights, "pulls", processor=name)
            for code, name in processors.items()
        )

    def handle_pull(
        self, request: Request, header: PullMessageRequestHeader
    ) -> Response | Parked | Later:
        """Check a pull, commit its offset, and respond with messages or hold it."""
        if not self._config.lite_pull_enable and request.command.code == LITE_PULL:
            raise forbidden(
                BROKER, "lite pull is switched off on this broker (pull.lite_pull_enable)"
            )
        group, topic, queue_id = header.consumer_group, header.topic, header.queue_id
        config = self._reader.check(group, topic, queue_id, create=True)
        wanted = wanted_by(self._subscription(header, broadcast=config.consume_broadcast_enable))
        reset = self._offsets.redirect_pull(group, topic, queue_id, header.queue_offset)
        if reset is not None:
            return self._moved(header, reset)
        end = self._store.queues.max_offset(topic, queue_id)
        self._commit(header, end)
        hold = header.sys_flag & SUSPEND != 0 and header.suspend_timeout_millis > 0
        if is_paused(config):
            return (
                self._hold(request, header, None, paused=True) if hold else self._withhold(header)
            )
        # Most pulls of a consumer that keeps up find nothing. Reading compiles an SQL92 filter.
        if hold and header.queue_offset == end and not isinstance(wanted, str):
            self._stats.totals.get_misses += 1
            return self._hold(request, header, wanted)
        return self._attempt(request, header, wanted, hold=hold)

    def _commit(self, header: PullMessageRequestHeader, end: int) -> None:
        """Commit the offset that the pull brings, if any; more than `end` would skip messages."""
        if header.sys_flag & COMMIT_OFFSET and (offset := header.commit_offset) >= 0:
            group, topic = header.consumer_group, header.topic
            self._offsets.commit_within(group, topic, header.queue_id, offset, end)
        elif header.queue_offset == end:
            self._offsets.waits_at(header.consumer_group, header.topic, header.queue_id, end)

    def _attempt(
        self,
        request: Request,
        header: PullMessageRequestHeader,
        wanted: Wanted,
        *,
        hold: bool,
    ) -> Response | Parked | Later:
        count, size = _count_of(header), header.max_msg_bytes
        place = header.topic, header.queue_id, header.queue_offset
        try:
            result = self._reader.get_nowait(wanted, place, count, size, joined=True)
        except trio.WouldBlock:
            cold = partial(self._reader.get, wanted, place, count, size)
            revision = self._sessions.revision(header.consumer_group)
            return partial(self._finish_cold, request, header, wanted, revision, cold, hold=hold)
        if result.count:
            return self._found(header, result, wanted)
        response = self._missed(header, result, wanted)
        elsewhere = self._redirects and result.status is GetStatus.OFFSET_TOO_SMALL
        if response.code != ResponseCode.PULL_NOT_FOUND or not hold or elsewhere:
            return self._placed(response)
        return self._hold(request, header, wanted)

    async def _finish_cold(
        self,
        request: Request,
        header: PullMessageRequestHeader,
        wanted: Wanted,
        revision: int,
        cold: Callable[[], Awaitable[GetResult]],
        *,
        hold: bool,
    ) -> Response | Parked:
        self._cold_now += 1
        try:
            result = await cold()
        finally:
            self._cold_now -= 1
        if revision != self._sessions.revision(header.consumer_group):
            return self._ask_again(header)
        if result.count:
            return self._found(header, result, wanted)
        response = self._missed(header, result, wanted)
        if response.code != ResponseCode.PULL_NOT_FOUND or not hold or request.session.closed:
            return self._placed(response)
        if self._store.queues.max_offset(header.topic, header.queue_id) != result.max_offset:
            return self._placed(response)  # a message arrived meanwhile, so no wake-up would come
        return self._hold(request, header, wanted)

    def _hold(
        self,
        request: Request,
        header: PullMessageRequestHeader,
        wanted: Wanted,
        *,
        paused: bool = False,
    ) -> Parked:
        held, config = self._held, self._config
        if held.full or request.session.parked_full:
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"[OVERLOAD]{held.count} pulls are held, limit {held.held_max} "
                f"(pull.held_pulls_max), for {held.codes} tags, limit {held.codes_max} "
                "(CODES_MAX), or remoting.parked_max of this connection",
            )
        wait_ms = min(header.suspend_timeout_millis, config.hold_ms_max)
        if not self._settings.long_polling_enable:
            wait_ms = min(wait_ms, SHORT_POLL_MS)
        if self._redirects:
            wait_ms = min(wait_ms, REDIRECT_MS)
        deadline = self._clock.monotonic() + wait_ms / 1_000
        header = msgspec.structs.replace(
            header,
            subscription=None,
            expression_type=None,
            proxy_forward_client_id=None,
            bname=None,
        )
        revision = self._sessions.revision(header.consumer_group)
        rerun = partial(self._resume_pull, request, header, wanted, revision)
        command = request.command  # a held pull keeps no field that a client can make large
        command.ext, command.body, command.remark = {}, b"", None
        place = (header.topic, header.queue_id, header.queue_offset)
        if paused:
            nowhere = (header.topic, header.queue_id, PAUSED_OFFSET)
            held.hold(HeldPull(request, *nowhere, None, deadline, partial(self._withhold, header)))
        elif isinstance(wanted, str):
            may_match = partial(self._sql.may_match, wanted)
            held.hold(HeldPull(request, *place, None, deadline, rerun, may_match, len(wanted)))
        else:
            held.hold(HeldPull(request, *place, wanted, deadline, rerun))
        return PARKED

    def _resume_pull(
        self, request: Request, header: PullMessageRequestHeader, wanted: Wanted, revision: int
    ) -> Response | Parked | Later:
        """Run a held pull once more. Its permissions and its filter may have changed."""
        if is_paused(self._reader.check(header.consumer_group, header.topic, header.queue_id)):
            return self._withhold(header)
        if revision != self._sessions.revision(header.consumer_group):
            return self._ask_again(header)
        return self._attempt(request, header, wanted, hold=False)

    def _withhold(self, header: PullMessageRequestHeader) -> Response:
        """Answer the pull of a paused group: no message, and the same offset again."""
        ext = self._continue_at(header, header.queue_offset)
        return self._placed(Response(ResponseCode.PULL_NOT_FOUND, "the group is paused", ext))

    def _ask_again(self, header: PullMessageRequestHeader) -> Response:
        ext = self._continue_at(header, header.queue_offset)
        return Response(ResponseCode.PULL_RETRY_IMMEDIATELY, "the subscription has changed", ext)

    @property
    def _redirects(self) -> bool:
        return self._role.replica is not None and self._role.replica.redirects

    def _found(
        self, header: PullMessageRequestHeader, result: GetResult, wanted: Wanted
    ) -> Response:
        """Count the messages as delivered, and answer with them."""
        group, topic, next_begin = header.consumer_group, header.topic, result.next_begin_offset
        self._stats.got(topic, group, result.count, result.bytes)
        self._offsets.pulled(group, topic, header.queue_id, next_begin, header.queue_offset)
        if wanted is not None or next_begin - header.queue_offset > result.count:
            self._note_undelivered(header, result, wanted)
        service = self._role.replica
        suggested = MASTER if service is None else self._suggest(service, header, result)
        ext = _ext(suggested, next_begin, result.min_offset, result.max_offset)
        return Response(ext=ext, body=result.records)

    def _missed(
        self, header: PullMessageRequestHeader, result: GetResult, wanted: Wanted
    ) -> Response:
        status, next_begin = result.status, result.next_begin_offset
        code = _CODE_OF.get(status)
        service = self._role.replica
        if service is not None and not service.owns and status in _NO_PLACE:
            code, next_begin = ResponseCode.PULL_NOT_FOUND, header.queue_offset
        elif code is None:
            first = header.queue_offset == 0
            code = ResponseCode.PULL_NOT_FOUND if first else ResponseCode.PULL_OFFSET_MOVED
        elif next_begin > header.queue_offset:
            self._note_passed(header, result, wanted)
        self._stats.totals.get_misses += 1
        ext = _ext(MASTER, next_begin, result.min_offset, result.max_offset)
        return Response(code, status.name, ext)

    def _note_passed(
        self, header: PullMessageRequestHeader, result: GetResult, wanted: Wanted
    ) -> None:
        """Note a pull that moves its consumer forward without a message."""
        group = header.consumer_group
        if header.queue_offset < 0:
            return  # no message ever had such an offset
        if result.status is GetStatus.OFFSET_TOO_SMALL:
            if self._offsets.query(group, header.topic, header.queue_id) == NONE:
                return  # the group is looking for its start
            wanted = None
        reads = self._offsets.tallies.note_read(
            f"{header.topic}@{group}",
            header.queue_id,
            header.queue_offset,
            result.next_begin_offset,
        )
        reads.is_held = True
        self._note_undelivered(header, result, wanted)

    def _note_undelivered(
        self, header: PullMessageRequestHeader, result: GetResult, wanted: Wanted
    ) -> None:
        key = f"{header.topic}@{header.consumer_group}"
        read = range(header.queue_offset, result.next_begin_offset)
        note_undelivered(self._offsets.tallies, key, header.queue_id, read, result, wanted)

    def _placed(self, response: Response) -> Response:
        """On a slave without messages, make the consumer retry at once at the live master."""
        if response.code == ResponseCode.PULL_NOT_FOUND and self._redirects:
            response.code = ResponseCode.PULL_RETRY_IMMEDIATELY
        return response

    def _suggest(
        self, service: SlaveService, header: PullMessageRequestHeader, result: GetResult
    ) -> str:
        """The broker id from which the consumer should pull next."""
        config, group = self._config, self._groups.get(header.consumer_group)
        if group is None or not config.slave_read_enable:
            return MASTER
        behind = self._store.log.max_offset - result.last_physical_offset
        if behind <= config.far_behind_bytes // STAY_SHARE:
            return str(group.broker_id)
        loaded = self._cold_now >= COLD_NOW_LOADED or self._lag.is_late
        return str(service.reads_at(behind, config.far_behind_bytes, group, loaded=loaded))

    def _moved(self, header: PullMessageRequestHeader, offset: int) -> Response:
        """Answer a pull with a pending reset: the client continues at `offset`."""
        name = GetStatus.OFFSET_RESET.name
        return Response(ResponseCode.PULL_OFFSET_MOVED, name, self._continue_at(header, offset))

    def _continue_at(self, header: PullMessageRequestHeader, offset: int) -> Ext:
        queues = self._store.queues
        low = queues.min_offset(header.topic, header.queue_id)
        high = queues.max_offset(header.topic, header.queue_id)
        return _ext(MASTER, offset, low, high)

    def _subscription(
        self, header: PullMessageRequestHeader, *, broadcast: bool
    ) -> SubscriptionData:
        if header.sys_flag & SUBSCRIPTION:
            return parse_subscription(header.topic, header.subscription, header.expression_type)
        group = self._sessions.consumer_group(header.consumer_group)
        if group is None:
            raise Refused(
                ResponseCode.SUBSCRIPTION_NOT_EXIST,
                f"the consumer's group {header.consumer_group} has not sent a heartbeat yet",
            )
        if not broadcast and group.is_broadcasting:
            raise forbidden(
                BROADCASTING,
                f"group {header.consumer_group} may not broadcast (consumeBroadcastEnable)",
            )
        group.shares_filter = True
        found = group.subscriptions.get(header.topic)
        if found is None:
            raise Refused(
                ResponseCode.SUBSCRIPTION_NOT_EXIST,
                f"group {header.consumer_group} has not subscribed to {header.topic}",
            )
        if found.sub_version < header.sub_version:
            raise Refused(
                ResponseCode.SUBSCRIPTION_NOT_LATEST,
                "the subscription known here is older than the request's",
            )
        return found


def _count_of(header: PullMessageRequestHeader) -> int:
    count = header.max_msg_nums  # a comparison is faster than the two calls
    return count if 1 <= count <= COUNT_MAX else min(max(count, 1), COUNT_MAX)


def _ext(suggested: str, next_begin: int, low: int, high: int) -> Ext:
    """The fields that every answer needs, since clients do not check them for null."""
    return {
        "suggestWhichBrokerId": suggested,
        "nextBeginOffset": str(next_begin),
        "minOffset": str(low),
        "maxOffset": str(high),
    }
