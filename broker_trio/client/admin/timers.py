"""Counts, lists and cancels the timers that wait at the masters; it is `mq.admin.timers`.

Apache's brokers do not list their timers.
"""

from typing import final

from msgspec.structs import replace

from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.partial import report_limit
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.timers import (
    ListTimersRequestHeader,
    PendingTimer,
    RecallMessageRequestHeader,
    TimerList,
)


@final
@with_plain_arguments
class Timers:
    """The pending timers of a cluster."""

    def __init__(self, calls: Calls, brokers: Brokers) -> None:
        self._calls = calls
        self._brokers = brokers

    async def pending(
        self, topic: str | None = None, *, key: str | None = None, count: int = 20
    ) -> Asked[str, TimerList]:
        """By broker name: the numbers of pending timers, and the `count` that are due first.

        With `key`, those that have this message id or key.
        """
        first = ListTimersRequestHeader(topic=topic, key=key, count=count)

        async def ask(address: str) -> TimerList:
            found = page = await self._page(address, first)
            while key is None and page.timers and (left := count - len(found.timers)) > 0:
                last = page.timers[-1]
                more = replace(
                    first, count=left, after_due_ms=last.due_ms, after_offset=last.offset
                )
                page = await self._page(address, more)
                found.timers.extend(page.timers)
            return found

        asked = await self._brokers.read_each(ask, needs_master=True)
        for name, listed in asked.answers.items():
            if listed.is_cut:
                report_limit(name, "it may have more timers with this key")
        return asked

    async def _page(self, address: str, header: ListTimersRequestHeader) -> TimerList:
        response = await self._calls.ask(address, RequestCode.LIST_TIMERS, header)
        return decode_body(response.body, response.serialize, TimerList)

    async def cancel(self, topic: str, message_id: str) -> Asked[str, list[PendingTimer]]:
        """Recall every pending timer of this id; returns them by broker name.

        A send that was repeated may have left more than one.
        """
        wanted = ListTimersRequestHeader(topic=topic, key=message_id, count=100)

        async def ask(address: str) -> list[PendingTimer]:
            listed = (await self._page(address, wanted)).timers
            timers = [one for one in listed if one.message_id == message_id]
            for one in timers:
                header = RecallMessageRequestHeader(topic=topic, recall_handle=one.recall_handle)
                await self._calls.ask(address, RequestCode.RECALL_MESSAGE, header)
            return timers

        masters, missing = await self._brokers.expected(needs_master=True)
        asked = await ask_each(masters, ask)
        return Asked(asked.answers, {**asked.problems, **missing})
