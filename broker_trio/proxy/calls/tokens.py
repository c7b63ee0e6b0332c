"""Writes and reads receipt handles and transaction ids, which hold all that any proxy needs.

    receipt handle   1 p|s retry queue offset attempt pop_time broker      p: of a push consumer
    of a lite topic  2 lite_topic p|s retry queue offset attempt pop_time broker
    transaction id   1 offset position broker

A gRPC client gets a *transaction id* with each half message, and passes it back to commit or roll
back. Proxies store neither this id nor a receipt handle, so the second call may go to another
proxy.

Neither is signed. A broker looks a reservation up under the group and the topic of the request, and
checks that a half message is of that topic and has that id. So a forged one gives no access.
"""

import re
from typing import Final

import msgspec

from broker_trio.proxy.status import CallRefused, StatusCode

_HANDLE: Final = re.compile(
    r"(?:1|2 (?P<lite_topic>[\w-]{1,64})) "
    r"(?P<kind>[ps]) (?P<retry>[012]) (?P<queue>\d{1,9}) (?P<offset>\d{1,18}) "
    r"(?P<attempt>\d{1,9}) (?P<pop_time>\d{1,18}) (?P<broker>.{1,255})",
    re.ASCII,
)
_TRANSACTION: Final = re.compile(
    r"1 (?P<offset>\d{1,18}) (?P<position>\d{1,18}) (?P<broker>.{1,255})", re.ASCII
)


class ReceiptHandle(msgspec.Struct, frozen=True, gc=False):
    """One delivery of a message. It never changes and does not expire.

    `retry` is "0" for a message in the topic itself, and "1" or "2" for one in a retry topic. After
    a failover the offset may be another message's. The new master detects that by `pop_time`.
    """

    is_push: bool
    retry: str
    queue_id: int
    offset: int
    attempt: int
    pop_time: int
    broker_name: str
    lite_topic: str | None = None

    def __str__(self) -> str:
        version = "1" if self.lite_topic is None else f"2 {self.lite_topic}"
        kind = "p" if self.is_push else "s"
        reservation = f"{self.retry} {self.queue_id} {self.offset} {self.attempt} {self.pop_time}"
        return f"{version} {kind} {reservation} {self.broker_name}"


def read_handle(text: str) -> ReceiptHandle:
    """Parse a receipt handle. Raises `CallRefused`."""
    found = _HANDLE.fullmatch(text)
    if found is None:
        problem = f"{text[:80]!r} is no receipt handle of a broker-trio proxy"
        raise CallRefused(StatusCode.INVALID_RECEIPT_HANDLE, problem)
    return ReceiptHandle(
        is_push=found["kind"] == "p",
        retry=found["retry"],
        queue_id=int(found["queue"]),
        offset=int(found["offset"]),
        attempt=int(found["attempt"]),
        pop_time=int(found["pop_time"]),
        broker_name=found["broker"],
        lite_topic=found["lite_topic"],
    )


class TransactionId(msgspec.Struct, frozen=True, gc=False):
    """Where a half message lies: its offset in their queue, and its position in the commit log."""

    offset: int
    position: int
    broker_name: str

    def __str__(self) -> str:
        return f"1 {self.offset} {self.position} {self.broker_name}"


def read_transaction_id(text: str) -> TransactionId:
    """Parse a transaction id. Raises `CallRefused`."""
    found = _TRANSACTION.fullmatch(text)
    if found is None:
        problem = f"{text[:80]!r} is no transaction id of a broker-trio proxy"
        raise CallRefused(StatusCode.INVALID_TRANSACTION_ID, problem)
    return TransactionId(int(found["offset"]), int(found["position"]), found["broker"])
