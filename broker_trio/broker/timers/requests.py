"""Answers the requests that recall and list timers, and those of Apache's slaves.

A recall succeeds only if the message will not be delivered, and is as durable as a send. Repeating
it succeeds until the message's time. A handle that names no pending timer stores nothing.
"""

from functools import partial
from typing import Any, Final, final

import msgspec
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.pair.acks import REMARKS, AckOutcome, Acks
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.broker.timers import apache_files
from broker_trio.broker.timers.progress import DoneBefore
from broker_trio.broker.timers.records import Timer, TimerName, recall_of, second_of, timer_of
from broker_trio.broker.timers.service import TimerService
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.hosts import encode_host
from broker_trio.model.message import PROPERTY_KEYS, PROPERTY_TAGS
from broker_trio.model.names import TIMER_TOPIC
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.records.record import decode_record
from broker_trio.wire.timers import (
    ListTimersRequestHeader,
    PendingTimer,
    RecallMessageRequestHeader,
    TimerList,
    decode_handle,
    encode_handles,
)

CATCH_UP_S: Final = 2.0
LISTED_MAX: Final = 100  # in one answer
SCANNED_AT_ONCE: Final = 1_024


def _illegal(cause: str) -> Refused:
    return Refused(ResponseCode.ILLEGAL_OPERATION, f"recall failed, {cause}")


@final
class TimerRequests:
    """Handles RECALL_MESSAGE, LIST_TIMERS, GET_TIMER_CHECK_POINT and GET_TIMER_METRICS."""

    def __init__(
        self,
        timers: TimerService,
        store: Store,
        admission: Admission,
        topics: BrokerTopics,
        clock: Clock,
        config: BrokerConfig,
    ) -> None:
        self._timers, self._store, self._admission = timers, store, admission
        self._topics, self._clock, self._config = topics, clock, config
        self.acks: Acks | None = None  # of a broker in a pair

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(
                RequestCode.RECALL_MESSAGE,
                RecallMessageRequestHeader,
                self.recall,
                note="604 for a handle that names no pending timer",
                processor="send",
            ),
            Route(
                RequestCode.LIST_TIMERS,
                ListTimersRequestHeader,
                lambda request, header: partial(self._list, request, header),
                note="ours: pending timers",
            ),
            Route(RequestCode.GET_TIMER_CHECK_POINT, None, self.checkpoint),
            Route(RequestCode.GET_TIMER_METRICS, None, self.metrics),
        )

    async def _catch_up(self) -> None:
        with trio.move_on_after(CATCH_UP_S):
            await self._timers.caught_up()
            return
        raise Refused(
            ResponseCode.SYSTEM_BUSY,
            f"the newest timers were not confirmed and read within {CATCH_UP_S:g} s, "
            f"{self._timers.tracker.behind} are unread: try again",
        )

    # -- recalling --------------------------------------------------------------------------------

    def recall(self, request: Request, header: RecallMessageRequestHeader) -> Later:
        """RECALL_MESSAGE (370): check the handle; a task looks the timer up."""
        if not self._timers.owns():
            raise Refused(ResponseCode.SLAVE_NOT_AVAILABLE, "recall failed, this broker is a slave")
        if self._topics.get(header.topic) is None:
            text = f"recall failed, there is no topic {header.topic[:255]!r}"
            raise Refused(ResponseCode.TOPIC_NOT_EXIST, text)
        try:
            handle = decode_handle(header.recall_handle)
        except ValueError as error:
            raise _illegal(str(error)) from error
        if handle.topic != header.topic:
            raise _illegal(f"the handle is of topic {handle.topic}, not of {header.topic}")
        if handle.broker_name != self._config.broker_name:
            own = self._config.broker_name
            raise _illegal(f"the handle is of broker {handle.broker_name!r}, this is {own}")
        return partial(self._recall, request, (handle.second, handle.topic, handle.key))

    async def _recall(self, request: Request, name: TimerName) -> Response:
        await self._catch_up()
        timers, tracker, now_ms = self._timers, self._timers.tracker, self._clock.wall_ms()
        waits = await tracker.has(name, recall=False)
        known = waits or await tracker.has(name, recall=True)
        message_id = name[2].decode("utf-8", "replace")
        if timers.is_due(name[0]):
            ago_s = max(0, now_ms // 1_000 - name[0] - 1)
            raise _illegal(f"message {message_id[:64]!r} was due {ago_s} s ago")
        if not known:
            raise _illegal(f"no message {message_id[:64]!r} is pending for that time")
        if waits:
            draft = recall_of(name, encode_host(request.session.peer_address), now_ms)
            with self._store.retention.reserve():
                self._admission.admit(None, 1, 1).append(draft)
            timers.events["recalled"] += 1
        self._store.write_out()
        await self._durable(self._store.log.max_offset)
        return Response(ext={"msgId": message_id, "MSG_REGION": self._config.region_id})

    async def _durable(self, physical_end: int) -> None:
        outcome = AckOutcome.OK
        if self.acks is not None:
            outcome = await self.acks.confirmed(physical_end)
        elif self._store.is_sync:
            with trio.move_on_after(self._config.store.flush_timeout_ms / 1_000) as waiting:
                await self._store.wait_flushed(physical_end)
            if waiting.cancelled_caught:
                outcome = AckOutcome.NOT_FLUSHED
        if outcome is not AckOutcome.OK:
            text = f"the recall may not last, repeat it: {REMARKS[outcome]}"
            raise Refused(ResponseCode.SYSTEM_ERROR, text)

    # -- listing ----------------------------------------------------------------------------------

    async def _list(self, request: Request, header: ListTimersRequestHeader) -> Response:
        """LIST_TIMERS (26311)."""
        await self._catch_up()
        most = min(header.count, LISTED_MAX)
        if most <= 0:
            found = []
        elif header.key is None:
            found = await self._next(header, most)
        else:
            found = (await self._with_key(header.topic, header.key))[:most]
        counts = {one: n for one, n in self._counts().items() if header.topic in {None, one}}
        answer = TimerList(found, counts, self._timers.late_ms)
        return Response(body=encode_body(answer, request.command.serialize))

    async def _next(self, header: ListTimersRequestHeader, most: int) -> list[PendingTimer]:
        tracker, found = self._timers.tracker, list[PendingTimer]()
        pending, after = tracker.pending, (second_of(header.after_due_ms), header.after_offset)
        for page in pending.in_order(SCANNED_AT_ONCE, after=after):
            for offset in [at for _, at in page if pending.may_be_of(at, header.topic)]:
                (timer,) = await tracker.read((offset,))
                if timer is not None and header.topic in {None, timer.topic}:
                    found.append(self._shown(timer))
                if len(found) == most:
                    return found
                await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()
        return found

    async def _with_key(self, topic: str | None, key: str) -> list[PendingTimer]:
        most = self._config.store.query_count_max
        stored = await self._store.reader.query_by_key(TIMER_TOPIC, key, most, 0, 2**62)
        return [
            self._shown(timer)
            for timer in filter(None, map(timer_of, stored))
            if timer.offset in self._timers.tracker.pending
            and not timer.is_recall
            and topic in {None, timer.topic}
        ]

    def _shown(self, timer: Timer) -> PendingTimer:
        message, broker_name = decode_record(timer.data), self._config.broker_name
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
        tracker, now_s = self._timers.tracker, self._clock.wall_ms() // 1_000
        second = min(tracker.pending.first_second or now_s, now_s)
        return Response(body=apache_files.checkpoint_of(DoneBefore(second, 0, tracker.pending.end)))

    def metrics(self, _request: Request, _header: None) -> Response:
        """GET_TIMER_METRICS (61): the pending timers by topic."""
        now_ms = self._clock.wall_ms()
        counts = {topic: {"count": n, "timeStamp": now_ms} for topic, n in self._counts().items()}
        version = {"counter": now_ms, "stateVersion": 0, "timestamp": now_ms}
        return Response(body=msgspec.json.encode({"dataVersion": version, "timingCount": counts}))
