"""Defines the exceptions that several packages raise; all are `BrokerTrioError`s."""

import errno
from typing import Final

from broker_trio.model.codes import ResponseCode

NO_SPACE: Final = frozenset({errno.ENOSPC, errno.EDQUOT})
"""An `OSError` with one of these numbers is a full disk: writes are refused until there is room.

Space is reserved before a message is written, so a full disk normally causes no `StoreFailed`.
"""


class BrokerTrioError(Exception):
    """Base class of every exception that this package raises on purpose."""

    def __reduce__(self) -> tuple[object, ...]:
        """Support `pickle` without calling `__init__`, whose arguments differ among subclasses."""
        return _without_init, (type(self), self.args), vars(self)


def _without_init(kind: type[BrokerTrioError], args: tuple[object, ...]) -> BrokerTrioError:
    return kind.__new__(kind, *args)


class ClientError(BrokerTrioError):
    """Base class of the exceptions that a client raises.

    `retriable`: the same call may be made again, on another broker or later, without harm.
    `unknown`: the request may have been executed, although no response has confirmed that.
    """

    retriable: bool = False
    unknown: bool = False


class RemoteProtocolError(ClientError):
    """The peer sent bytes that break the format; its connection must be closed.

    If they were a response, the request may have been executed.
    """

    unknown = True


class InvalidArgument(ClientError, ValueError):
    """An argument is wrong, so the call cannot succeed; nothing was sent."""


class ClientClosed(ClientError):
    """The client is used outside of `async with connect(…)`, or in a forked process."""


class BodyUnreadable(ClientError):
    """A message's body cannot be unpacked, or not decoded by its codec."""


class TooLarge(RemoteProtocolError):
    """The peer sent more than a limit allows."""


class LocalProtocolError(BrokerTrioError):
    """The caller passed a value that the format cannot hold."""


class ConfigError(BrokerTrioError):
    """The configuration cannot be used; the message lists every mistake."""


class StoreCorrupt(BrokerTrioError):
    """A file is damaged in a way that a person must look at: the server stops."""

    def __init__(self, path: str, position: int, problem: str) -> None:
        super().__init__(f"{path} at byte {position}: {problem}")
        self.path = path
        self.position = position
        self.problem = problem


class StoreFailed(BrokerTrioError):
    """A write or fsync failed: the process exits with code 74 and is not restarted."""


class Refused(BrokerTrioError):
    """A request is refused: its sender gets this code and remark, and the server goes on."""

    def __init__(
        self, code: ResponseCode, remark: str, fields: dict[str, str] | None = None
    ) -> None:
        super().__init__(f"{code.name}: {remark}")
        self.code = code
        self.remark = remark
        self.fields = fields
