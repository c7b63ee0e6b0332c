"""Asks brokers for their pending work: messages that they will deliver later, or again.

Examples are delayed messages, timers and open transactions. They would be lost with their topic,
group or broker, so the counts before a deletion include them. Apache's brokers do not know the
request COUNT_PENDING.
"""

from collections.abc import Mapping
from typing import Final, final

import msgspec

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.guard import Loss
from broker_trio.client.admin.problems import reasons
from broker_trio.client.admin.transactions import undecided_at
from broker_trio.client.errors import BrokerRefused
from broker_trio.client.routes.calls import SUCCESS_OR_UNSUPPORTED, Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.message import PendingCount, by_kind
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.route import decode_kv_table
from broker_trio.wire.headers.admin import CountPendingRequestHeader, PendingResponse
from broker_trio.wire.headers.transaction import UndecidedTransaction

DELAYS: Final = "scheduleMessageOffset_"  # its value: "next to deliver,end"
READING_S: Final = 30.0  # the count for a topic reads all delayed messages


def counts_in(info: Mapping[str, str]) -> list[PendingCount]:
    """The delayed messages and the timers in a broker's runtime information."""
    timers = (info.get(name, "") for name in ("timerCongestNum", "timerOffsetBehind"))
    delayed = 0
    for name, value in info.items():
        at, _, end = value.partition(",")
        if name.startswith(DELAYS) and at.isdecimal() and end.isdecimal():
            delayed += max(int(end) - int(at), 0)
    return [
        PendingCount("delay", delayed),
        PendingCount("timer", sum(int(one) for one in timers if one.isdecimal())),
    ]


@final
class PendingCounts:
    """Counts the pending work of a broker, or of some queues of a topic."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def _ask(
        self, address: str, header: CountPendingRequestHeader
    ) -> list[PendingCount] | None:
        longer_s = READING_S if header.topic else 0.0
        response = await self._calls.ask(
            address,
            RequestCode.COUNT_PENDING,
            header,
            accept=SUCCESS_OR_UNSUPPORTED,
            longer_s=longer_s,
        )
        if response.code != ResponseCode.SUCCESS:
            return None
        return decode_body(response.body, response.serialize, PendingResponse).counts

    async def at(self, address: str) -> list[PendingCount]:
        """All pending work of a broker. Without COUNT_PENDING, what its other responses show."""
        counts = await self._ask(address, CountPendingRequestHeader())
        if counts is None:
            response = await self._calls.ask(address, RequestCode.GET_BROKER_RUNTIME_INFO)
            counts = counts_in(decode_kv_table(response.body, response.serialize))
            count = sum(not one.given_up for one in await self.undecided(address))
            counts.append(PendingCount("transaction", count))
        return [one for one in counts if one.messages]

    async def undecided(self, address: str) -> list[UndecidedTransaction]:
        """The open and the given-up transactions of a master, as far as it lists them."""
        try:
            return (await undecided_at(self._calls, None, address)).transactions
        except BrokerRefused as refusal:
            if refusal.code == ResponseCode.REQUEST_CODE_NOT_SUPPORTED:
                return []
            raise

    async def of(self, address: str, topic: str, queues: range | None = None) -> list[PendingCount]:
        """The pending work for these queues of a topic, or for all. Empty without COUNT_PENDING."""
        header = CountPendingRequestHeader(topic=topic)
        if queues is not None:
            header = msgspec.structs.replace(
                header, queue_begin=queues.start, queue_end=queues.stop
            )
        return await self._ask(address, header) or []

    async def loss(
        self, topic: str, masters: Mapping[str, str], queues: Mapping[str, range | None]
    ) -> Loss:
        """The pending work for the `queues` of a topic. Both mappings are by broker name."""
        asked = await ask_each(
            {name: name for name in queues},
            lambda name: self.of(masters[name], topic, queues[name]),
        )
        counts = [one for response in asked.answers.values() for one in response]
        return Loss(pending=by_kind(counts), uncounted=reasons(asked.problems))
