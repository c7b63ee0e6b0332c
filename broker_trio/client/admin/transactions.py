"""Lists the undecided transactions of all masters, and resumes or decides given-up ones.

`Transactions` is `mq.admin.transactions`. Once producers have responded "unknown" to
`transactions.checks_max` checks (broker/transactions/), a broker gives up, and asks no more. An
operator can then resume the checks, commit the transaction, or roll it back. An operator may also
decide an orphaned transaction, to whose checks nobody responds.
"""

from functools import partial
from typing import Final, final

from broker_trio.client.admin.asking import Asked
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.partial import report_limit
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.headers.transaction import (
    DecideGivenUpRequestHeader,
    ListTransactionsRequestHeader,
    ResumeCheckHalfMessageRequestHeader,
    UndecidedTransaction,
    UndecidedTransactions,
)

TOO_MANY: Final = "has more open transactions; a producer group narrows the list"


@final
@with_plain_arguments
class Transactions:
    """The undecided transactions of one cluster."""

    def __init__(self, calls: Calls, brokers: Brokers) -> None:
        self._calls = calls
        self._brokers = brokers

    async def undecided(self, group: str | None = None) -> Asked[str, UndecidedTransactions]:
        """The lists of the masters by broker name, of one producer group or of all.

        Apache's brokers have no such list, and are among the problems.
        """
        ask = partial(undecided_at, self._calls, group)
        asked = await self._brokers.read_each(ask, needs_master=True)
        for name, listed in asked.answers.items():
            if listed.is_cut:
                report_limit(name, TOO_MANY)
        return asked

    async def resume(self, transaction: UndecidedTransaction) -> None:
        """Let its broker check a given-up transaction again. Raises `BrokerRefused` if decided."""
        header = ResumeCheckHalfMessageRequestHeader(
            topic=transaction.topic, msg_id=transaction.offset_message_id
        )
        address = await self._brokers.address_of(transaction.broker_name)
        await self._calls.ask(address, RequestCode.RESUME_CHECK_HALF_MESSAGE, header)

    async def commit(self, transaction: UndecidedTransaction) -> None:
        """Deliver the message of a given-up or orphaned transaction. A repetition changes nothing.

        Raises `BrokerRefused` if it was rolled back, or its producer may still decide it.
        """
        await self._decide(RequestCode.COMMIT_GIVEN_UP, transaction)

    async def roll_back(self, transaction: UndecidedTransaction) -> None:
        """Discard the message of a given-up or orphaned transaction. A repetition changes nothing.

        Raises `BrokerRefused` if it was committed, or its producer may still decide it.
        """
        await self._decide(RequestCode.ROLL_BACK_GIVEN_UP, transaction)

    async def _decide(self, code: RequestCode, transaction: UndecidedTransaction) -> None:
        header = DecideGivenUpRequestHeader(
            topic=transaction.topic,
            msg_id=transaction.offset_message_id,
            key=transaction.message_id,
        )
        address = await self._brokers.address_of(transaction.broker_name)
        await self._calls.ask(address, code, header)


async def undecided_at(calls: Calls, group: str | None, address: str) -> UndecidedTransactions:
    """The list of the master at this address."""
    found: dict[tuple[str, str, str], UndecidedTransaction] = {}
    before = None
    is_cut = False
    while True:
        header = ListTransactionsRequestHeader(producer_group=group, before=before)
        response = await calls.ask(address, RequestCode.LIST_TRANSACTIONS, header)
        page = decode_body(response.body, response.serialize, UndecidedTransactions)
        for one in page.transactions:  # one that was given up twice comes twice
            found.setdefault((one.message_id, one.topic, one.producer_group), one)
        is_cut |= page.is_cut
        if page.before is None or (before is not None and page.before >= before):
            return UndecidedTransactions(list(found.values()), is_cut)
        before = page.before
