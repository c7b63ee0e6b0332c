"""Writes and reads receipt handles and transaction ids, which hold all that any proxy needs.

    receipt handle   1 p|s retry queue offset attempt pop_time broker      p: of a push consumer
    transaction id   1 offset position broker

Neither is signed. A broker looks a lease up under the group and the topic of the request, and
checks that a half message is of that topic and has that id. So a forged one opens nothing.
"""

import re
from typing import Final

import msgspec

from broker_trio.proxy.status import CallRefused, StatusCode

_HANDLE: Final = re.compile(
    r"1 ([ps]) ([012]) (\d{1,9}) (\d{1,18}) (\d{1,9}) (\d{1,18}) (.{1,255})", re.ASCII
)
_TRANSACTION: Final = re.compile(r"1 (\d{1,18}) (\d{1,18}) (.{1,255})", re.ASCII)


class ReceiptHandle(msgspec.Struct, frozen=True, gc=False):
    """One delivery of a message. It never changes and does not expire.

    By `pop_time` a new master knows a handle of an offset that it has given out again.
    """

    is_push: bool
    retry: str
    queue_id: int
    offset: int
    attempt: int
    pop_time: int
    broker_name: str

    def __str__(self) -> str:
        is_push, retry, queue, offset, attempt, time, broker = msgspec.structs.astuple(self)
        return f"1 {'p' if is_push else 's'} {retry} {queue} {offset} {attempt} {time} {broker}"


def read_handle(text: str) -> ReceiptHandle:
    """Raises `CallRefused`."""
    found = _HANDLE.fullmatch(text)
    if found is None:
        problem = f"{text[:80]!r} is no receipt handle of a broker-trio proxy"
        raise CallRefused(StatusCode.INVALID_RECEIPT_HANDLE, problem)
    kind, retry, queue_id, offset, attempt, pop_time, broker = found.groups()
    numbers = int(queue_id), int(offset), int(attempt), int(pop_time)
    return ReceiptHandle(kind == "p", retry, *numbers, broker)


class TransactionId(msgspec.Struct, frozen=True, gc=False):
    """Where a half message lies: its offset in their queue, and its position in the commit log."""

    offset: int
    position: int
    broker_name: str

    def __str__(self) -> str:
        return f"1 {self.offset} {self.position} {self.broker_name}"


def read_transaction_id(text: str) -> TransactionId:
    """Raises `CallRefused`."""
    found = _TRANSACTION.fullmatch(text)
    if found is None:
        problem = f"{text[:80]!r} is no transaction id of a broker-trio proxy"
        raise CallRefused(StatusCode.INVALID_TRANSACTION_ID, problem)
    return TransactionId(int(found[1]), int(found[2]), found[3])
