"""Cancels timers by their recall handles.

A timer's producer gets the handle in the response to the send. The handle has the timer's name
(`TimerName`). A recall is stored under that name, as a record in the timers' queue.

A recall succeeds only if the message will not be delivered, and is as durable as a send. Repeating
it succeeds until the message's time. A handle that names no pending timer stores nothing.
"""

from functools import partial
from typing import Any, final

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.pair.acks import REMARKS, AckOutcome
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.broker.timers.records import TimerName, recall_of
from broker_trio.broker.timers.service import TimerService
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.hosts import encode_host
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import PUB, named
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.timers import (
    RecallMessageRequestHeader,
    RecallMessageResponseHeader,
    decode_handle,
)


def _build_refusal(cause: str) -> Refused:
    return Refused(ResponseCode.ILLEGAL_OPERATION, f"recall failed, {cause}")


@final
class Recalls:
    """Handles RECALL_MESSAGE."""

    def __init__(
        self,
        timers: TimerService,
        store: Store,
        role: BrokerRole,
        admission: Admission,
        topics: BrokerTopics,
        clock: Clock,
        config: BrokerConfig,
    ) -> None:
        self._timers = timers
        self._store = store
        self._admission = admission
        self._topics = topics
        self._clock = clock
        self._config = config
        self._role = role

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(RequestCode.RECALL_MESSAGE, RecallMessageRequestHeader, self.recall,
                  named(PUB, "topic"), "sends", note="604 for a handle that names no pending timer",
                  processor="send"),
        )  # fmt: skip

    def recall(self, request: Request, header: RecallMessageRequestHeader) -> Later:
        """RECALL_MESSAGE (370): check the handle; a task looks the timer up."""
        if not self._role.is_master():
            raise Refused(ResponseCode.SLAVE_NOT_AVAILABLE, "recall failed, this broker is a slave")
        if self._topics.get(header.topic) is None:
            text = f"recall failed, there is no topic {header.topic[:255]!r}"
            raise Refused(ResponseCode.TOPIC_NOT_EXIST, text)
        try:
            handle = decode_handle(header.recall_handle)
        except ValueError as error:
            raise _build_refusal(str(error)) from error
        if handle.topic != header.topic:
            raise _build_refusal(f"the handle is of topic {handle.topic}, not of {header.topic}")
        if handle.broker_name != self._config.broker_name:
            own = self._config.broker_name
            raise _build_refusal(f"the handle is of broker {handle.broker_name!r}, this is {own}")
        return partial(self._recall, request, (handle.second, handle.topic, handle.key))

    async def _recall(self, request: Request, name: TimerName) -> Response:
        await self._timers.catch_up()
        timers = self._timers
        tracker = self._timers.tracker
        now_ms = self._clock.wall_ms()
        waits = await tracker.has(name, recall=False)
        known = waits or await tracker.has(name, recall=True)
        message_id = name[2].decode("utf-8", "replace")
        if timers.is_due(name[0]):
            ago_s = max(0, now_ms // 1_000 - name[0] - 1)
            raise _build_refusal(f"message {message_id[:64]!r} was due {ago_s} s ago")
        if not known:
            raise _build_refusal(f"no message {message_id[:64]!r} is pending for that time")
        if waits:
            draft = recall_of(name, encode_host(request.session.peer_address), now_ms)
            with self._store.retention.reserve():
                self._admission.admit(None, count=1, size=1).append(draft)
            timers.events["recalled"] += 1
        self._store.write_out()
        await self._wait_until_durable(self._store.log.max_offset)
        fields = RecallMessageResponseHeader(msg_id=message_id, region_id=self._config.region_id)
        return Response(ext=to_ext(fields))

    async def _wait_until_durable(self, physical_end: int) -> None:
        outcome = await self._role.confirmed(physical_end)
        if outcome is not AckOutcome.OK:
            text = f"the recall may not last, repeat it: {REMARKS[outcome]}"
            raise Refused(ResponseCode.SYSTEM_ERROR, text)
