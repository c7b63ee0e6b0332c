"""Lists and counts the pending timers, for commands and for Apache's slaves.

Timers are delivered and listed in the order of (second, queue offset).
"""

from functools import partial
from typing import Any, Final, final

import msgspec
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.timers import apache_files
from broker_trio.broker.timers.progress import DoneBefore
from broker_trio.broker.timers.records import Timer, second_of, timer_of
from broker_trio.broker.timers.service import TimerService
from broker_trio.model.codes import RequestCode
from broker_trio.model.message import PROPERTY_KEYS, PROPERTY_TAGS
from broker_trio.model.names import TIMER_TOPIC
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import GET_CLUSTER, list_timers
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.records.record import decode_record
from broker_trio.wire.timers import (
    ListTimersRequestHeader,
    PendingTimer,
    TimerList,
    encode_handles,
)

LISTED_MAX: Final = 100  # in one response
KEY_PAGES_MAX: Final = 16  # of the key index, for one request
SCANNED_AT_ONCE: Final = 1_024


@final
class TimerListing:
    """Handles LIST_TIMERS, GET_TIMER_CHECK_POINT and GET_TIMER_METRICS."""

    def __init__(
        self, timers: TimerService, store: Store, clock: Clock, config: BrokerConfig
    ) -> None:
        self._timers = timers
        self._store = store
        self._clock = clock
        self._config = config

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(RequestCode.LIST_TIMERS, ListTimersRequestHeader,
                  lambda request, header: partial(self._list, request, header), list_timers,
                  "reads", note="ours: pending timers"),
            Route(RequestCode.GET_TIMER_CHECK_POINT, None, self.checkpoint, GET_CLUSTER, "reads"),
            Route(RequestCode.GET_TIMER_METRICS, None, self.metrics, GET_CLUSTER, "reads"),
        )  # fmt: skip

    async def _list(self, request: Request, header: ListTimersRequestHeader) -> Response:
        """LIST_TIMERS (26311): list the next pending timers, or those with a given key."""
        await self._timers.catch_up()
        most = min(header.count, LISTED_MAX)
        is_cut = False
        if most <= 0:
            found = []
        elif header.key is None:
            found = await self._list_next_timers(header, most)
        else:
            found, is_cut = await self._find_timers_by_key(header.topic, header.key)
            is_cut |= most < min(len(found), header.count)
            found = found[:most]
        counts = {one: n for one, n in self._counts().items() if header.topic in {None, one}}
        response = TimerList(found, counts, self._timers.late_ms, is_cut)
        return Response(body=encode_body(response, request.command.serialize))

    async def _list_next_timers(
        self, header: ListTimersRequestHeader, most: int
    ) -> list[PendingTimer]:
        tracker = self._timers.tracker
        found = list[PendingTimer]()
        pending = tracker.pending
        after = (second_of(header.after_due_ms), header.after_offset)
        for page in pending.in_order(SCANNED_AT_ONCE, after=after):
            offsets = [at for _, at in page if pending.may_be_of(at, header.topic)]
            while offsets:
                timers = await tracker.read(offsets[: most - len(found)])
                del offsets[: len(timers)]
                found += [
                    self._describe_timer(timer)
                    for timer in timers
                    if timer is not None and header.topic in {None, timer.topic}
                ]
                if len(found) == most:
                    return found
                await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()
        return found

    async def _find_timers_by_key(
        self, topic: str | None, key: str
    ) -> tuple[list[PendingTimer], bool]:
        """The pending timers with this key, the first due first, and whether there may be more."""
        most = self._config.store.query_count_max
        found = list[PendingTimer]()
        below = None
        is_cut = False
        for _ in range(KEY_PAGES_MAX):
            stored, below, is_cut = await self._store.reader.page_by_key(
                TIMER_TOPIC, key, most, 0, 2**62, below=below
            )
            found += [
                self._describe_timer(timer)
                for timer in filter(None, map(timer_of, stored))
                if timer.offset in self._timers.tracker.pending
                and not timer.is_recall
                and topic in {None, timer.topic}
            ]
            if not below:
                break
        return sorted(found, key=lambda one: (one.due_ms, one.offset)), is_cut or bool(below)

    def _describe_timer(self, timer: Timer) -> PendingTimer:
        message = decode_record(timer.data)
        broker_name = self._config.broker_name
        (handle,) = encode_handles(timer.topic, broker_name, timer.second, (timer.key,))
        return PendingTimer(
            broker_name=broker_name,
            topic=timer.topic,
            message_id=timer.key.decode("utf-8", "replace"),
            due_ms=(timer.second + 1) * 1_000,
            born_ms=message.born_timestamp_ms,
            tag=message.properties.get(PROPERTY_TAGS, ""),
            keys=message.properties.get(PROPERTY_KEYS, ""),
            body_bytes=len(message.stored_body),
            offset=timer.offset,
            recall_handle=handle.decode(),
        )

    def _counts(self) -> dict[str, int]:
        counts = self._timers.tracker.pending.by_topic
        return {topic: count for topic, count in counts.items() if topic and count}

    # -- for Apache's slaves ----------------------------------------------------------------------

    def checkpoint(self, _request: Request, _header: None) -> Response:
        """GET_TIMER_CHECK_POINT (60): the second before which all timers are done."""
        tracker = self._timers.tracker
        now_s = self._clock.wall_ms() // 1_000
        second = min(tracker.pending.first_second or now_s, now_s)
        return Response(body=apache_files.checkpoint_of(DoneBefore(second, 0, tracker.pending.end)))

    def metrics(self, _request: Request, _header: None) -> Response:
        """GET_TIMER_METRICS (61): the pending timers by topic."""
        now_ms = self._clock.wall_ms()
        counts = {topic: {"count": n, "timeStamp": now_ms} for topic, n in self._counts().items()}
        version = {"counter": now_ms, "stateVersion": 0, "timestamp": now_ms}
        return Response(body=msgspec.json.encode({"dataVersion": version, "timingCount": counts}))
