"""Headers of the requests that decide, check, resume and list transactions, and the list's body.

broker/transactions/ defines a decision, a check, and a given-up or orphaned transaction.
"""

from typing import Literal

import msgspec

from broker_trio.wire.headers.base import I32, I64, Header


class EndTransactionRequestHeader(Header, frozen=True, kw_only=True):
    """END_TRANSACTION: 8 commits the half message at these offsets, 12 rolls it back, 0 waits.

    `real_topic` is ours: a proxy has checked its client's right to that topic, and to no other.
    """

    topic: str | None = None
    real_topic: str | None = None
    producer_group: str
    tran_state_table_offset: I64
    commit_log_offset: I64
    commit_or_rollback: I32
    from_transaction_check: bool = False
    msg_id: str
    transaction_id: str | None = None
    bname: str | None = None


class CheckTransactionStateRequestHeader(Header, frozen=True, kw_only=True):
    """CHECK_TRANSACTION_STATE: a broker asks a producer about the half message in the body."""

    topic: str | None = None
    tran_state_table_offset: I64
    commit_log_offset: I64
    msg_id: str | None = None
    transaction_id: str | None = None
    offset_msg_id: str | None = None
    bname: str | None = None


class ResumeCheckHalfMessageRequestHeader(Header, frozen=True, kw_only=True):
    """RESUME_CHECK_HALF_MESSAGE: check the given-up message with this offset id again."""

    topic: str | None = None
    msg_id: str | None = None


class DecideGivenUpRequestHeader(Header, frozen=True, kw_only=True):
    """COMMIT_GIVEN_UP and ROLL_BACK_GIVEN_UP (ours): the half message with this offset id.

    An admin client sends it to the master when an operator decides a transaction.

    `key` is its UNIQ_KEY. The offset alone is not enough: a log that loses its end reuses offsets.
    """

    topic: str
    msg_id: str
    key: str


class ListTransactionsRequestHeader(Header, frozen=True, kw_only=True):
    """LIST_TRANSACTIONS (ours): an admin client asks a master for its undecided transactions."""

    producer_group: str | None = None  # None for all groups
    before: I64 | None = None  # the `before` of the previous page


class UndecidedTransaction(msgspec.Struct, frozen=True, rename="camel"):
    """A transaction without a decision. A broker no longer checks one that it has `given_up`."""

    broker_name: str
    message_id: str  # the producer's id of the message, its UNIQ_KEY
    offset_message_id: str  # the broker's address and the half message's commit-log offset
    topic: str
    producer_group: str
    age_ms: int
    checks: int  # how often a producer has responded to a check that it does not know
    given_up: bool
    unanswered: int = 0  # checks since the last response, or since this broker became the master
    orphaned: bool = False  # its checks get no response, so an operator may decide it

    @property
    def state(self) -> Literal["open", "orphaned", "given up"]:
        """An operator may decide it unless this is "open"."""
        if self.given_up:
            return "given up"
        return "orphaned" if self.orphaned else "open"


class UndecidedTransactions(msgspec.Struct, frozen=True, rename="camel"):
    """Response to LIST_TRANSACTIONS. `is_cut` says that there are more open transactions."""

    transactions: list[UndecidedTransaction] = []
    is_cut: bool = False
    before: int | None = None  # asks for the next page, which has older given-up ones
