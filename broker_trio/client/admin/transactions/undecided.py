"""Lists the undecided transactions of all masters, and resumes the checks of given-up ones."""

from functools import partial
from typing import final

from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.headers.transaction import (
    ListTransactionsRequestHeader,
    ResumeCheckHalfMessageRequestHeader,
    UndecidedTransaction,
    UndecidedTransactions,
)


@final
class Transactions:
    """`mq.admin.transactions`."""

    def __init__(self, calls: Calls, brokers: Brokers) -> None:
        self._calls, self._brokers = calls, brokers

    async def undecided(self, group: str | None = None) -> Asked[str, UndecidedTransactions]:
        """The lists of the masters by broker name, of one producer group or of all.

        Apache's brokers have no such list, and are among the problems.
        """
        return await ask_each(
            await self._brokers.masters(), partial(undecided_at, self._calls, group)
        )

    async def resume(self, transaction: UndecidedTransaction) -> None:
        """Let its broker check a given-up transaction again. Raises `BrokerRefused` if decided."""
        header = ResumeCheckHalfMessageRequestHeader(
            topic=transaction.topic, msg_id=transaction.offset_message_id
        )
        address = await self._brokers.address_of(transaction.broker_name)
        await self._calls.ask(address, RequestCode.RESUME_CHECK_HALF_MESSAGE, header)


async def undecided_at(calls: Calls, group: str | None, address: str) -> UndecidedTransactions:
    """The list of the master at this address."""
    found: dict[tuple[str, str, str], UndecidedTransaction] = {}
    before, is_cut = None, False
    while True:
        header = ListTransactionsRequestHeader(producer_group=group, before=before)
        answer = await calls.ask(address, RequestCode.LIST_TRANSACTIONS, header)
        page = decode_body(answer.body, answer.serialize, UndecidedTransactions)
        for one in page.transactions:  # one that was given up twice comes twice
            found.setdefault((one.message_id, one.topic, one.producer_group), one)
        is_cut |= page.is_cut
        if page.before is None or (before is not None and page.before >= before):
            return UndecidedTransactions(list(found.values()), is_cut)
        before = page.before
