"""Handles LIST_TRANSACTIONS (26301) with the first open and all given-up transactions.

Both kinds are undecided. The broker still asks producers about an *open transaction*. It no longer
asks about a given-up one.
"""

from functools import partial
from itertools import islice
from typing import Any, Final, final

from broker_trio.broker.transactions.history import TransactionHistory
from broker_trio.broker.transactions.records import GIVEN_UP
from broker_trio.broker.transactions.table import OpenTransaction
from broker_trio.broker.transactions.writer import TransactionWriter
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.hosts import message_id
from broker_trio.model.message import PROPERTY_PGROUP
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import GET_CLUSTER
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.headers.transaction import (
    ListTransactionsRequestHeader,
    UndecidedTransaction,
    UndecidedTransactions,
)

OPEN_MAX: Final = 500
READ_MAX: Final = 100  # records of given-up transactions for one response


@final
class TransactionList:
    """Lists the undecided transactions of a master, page by page."""

    def __init__(
        self, store: Store, writer: TransactionWriter, clock: Clock, broker_name: str, host: bytes
    ) -> None:
        self._queues = store.queues
        self._history = TransactionHistory(store)
        self._writer = writer
        self._clock = clock
        self._broker_name = broker_name
        self._host = host

    def routes(self) -> tuple[Route[Any], ...]:
        code = RequestCode.LIST_TRANSACTIONS
        header = ListTransactionsRequestHeader
        note = "ours: undecided transactions"
        return (Route(code, header, self._list, GET_CLUSTER, "reads", note=note),)

    def _list(self, request: Request, header: ListTransactionsRequestHeader) -> Later:
        if not self._writer.is_loaded:
            text = "this broker is not the master, or is still reading its transactions"
            raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, text)
        return partial(self._page, request, header)

    async def _page(self, request: Request, header: ListTransactionsRequestHeader) -> Response:
        group = header.producer_group
        found = list[OpenTransaction]()
        low = self._queues.min_offset(GIVEN_UP, 0)
        end = self._queues.max_offset(GIVEN_UP, 0)
        if header.before is None:
            table = self._writer.table.by_key.values()
            found += islice((one for one in table if group in (None, one.key.group)), OPEN_MAX + 1)
        else:
            end = min(end, header.before)
        for one in found:
            await self._writer.verify(one)
        shown = filter(self._writer.table.is_open, found[:OPEN_MAX])
        rows = [self._row(one, given_up=False) for one in shown]
        begin = max(low, end - READ_MAX)
        for offset in reversed(range(begin, end)):
            half = await self._history.queued(GIVEN_UP, offset)
            if half is None or group not in (None, half.properties.get(PROPERTY_PGROUP)):
                continue
            if await self._history.is_given_up(half):
                rows.append(self._row(OpenTransaction.of(half, 0), given_up=True))
        page = UndecidedTransactions(rows, len(found) > OPEN_MAX, begin if begin > low else None)
        return Response(body=encode_body(page, request.command.serialize))

    def _row(self, one: OpenTransaction, *, given_up: bool) -> UndecidedTransaction:
        return UndecidedTransaction(
            broker_name=self._broker_name,
            message_id=one.key.uniq_key,
            offset_message_id=message_id(self._host, one.physical_offset),
            topic=one.key.topic,
            producer_group=one.key.group,
            age_ms=max(0, self._clock.wall_ms() - one.began_ms),
            checks=one.checks,
            given_up=given_up,
            unanswered=one.unanswered,
            orphaned=one.is_orphaned,
        )
