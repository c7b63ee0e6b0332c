"""Remembers which messages were in handlers when their consumer's process died.

This finds a poison message, which crashes its consumer at each delivery. Our client reports when a
handler starts and ends a message that was delivered before. A start without an end, by a client
that is no longer a member of the group, is a crash. The client then handles that message *alone*,
with no other message in a handler, so that another crash proves it to be the cause. The client
decides what follows from that: see client/consume/queues/crash_guard.py.

The table is in memory only. If a broker loses it, the consumer crashes two more times.
"""

from dataclasses import dataclass
from typing import Any, Final, NamedTuple, final

from broker_trio.broker.consume.sessions import CLIENT_ID_MAX, Sessions
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.groups import BrokerGroups, no_group
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.message import MessageExt
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.wire.access.rights import SUB, named
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.headers.client import (
    ReportHandlingRequestHeader,
    ReportHandlingResponseHeader,
)

HISTORIES_MAX: Final = 20_000  # Beyond this, the least recently used history is dropped.


class _HandledMessage(NamedTuple):
    """Identifies a message that a group handles.

    `resets` counts the group's offset resets, after which a message has a fresh start.
    """

    group: str
    topic: str
    physical_offset: int
    resets: int


@dataclass(slots=True)
class _CrashHistory:
    """What is known about the crashes during one message's deliveries.

    `client_id` names the client that has the message in a handler, and is empty if none has.
    """

    client_id: str = ""
    is_alone: bool = False
    crashes: int = 0
    crashed_alone: bool = False
    is_dead_letter: bool = False


@final
class ConsumerCrashes:
    """The crash histories of one broker's messages. Each method is atomic."""

    def __init__(
        self,
        role: BrokerRole,
        sessions: Sessions,
        topics: BrokerTopics,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
    ) -> None:
        self._sessions = sessions
        self._topics = topics
        self._groups = groups
        self._offsets = offsets
        self._histories: dict[_HandledMessage, _CrashHistory] = {}
        role.on_change.append(self._histories.clear)  # a cut log gives offsets to other messages

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(
                RequestCode.REPORT_HANDLING, ReportHandlingRequestHeader, self.report_handling,
                named(SUB, "topic", "consumerGroup"), "local", processor="offset",
                note="ours: finds the message that kills a consumer's process",
            ),
        )  # fmt: skip

    def report_handling(self, _request: Request, header: ReportHandlingRequestHeader) -> Response:
        """REPORT_HANDLING (26430, ours): note a start or an end, and respond with the history."""
        config = self._groups.get(header.consumer_group)
        if config is None:
            raise no_group(header.consumer_group)
        self._topics.require(header.topic)
        if not 0 < len(header.client_id) <= CLIENT_ID_MAX:
            text = f"client id of {len(header.client_id)} characters, allowed 1..{CLIENT_ID_MAX}"
            raise Refused(ResponseCode.INVALID_PARAMETER, text)
        message = self._identify(header.consumer_group, header.topic, header.offset)
        if header.has_ended:
            self._note_end(message, header.client_id)
            return Response()
        history = self._note_start(message, header.client_id, is_alone=header.is_alone)
        response = ReportHandlingResponseHeader(
            crashes=history.crashes,
            crashed_alone=history.crashed_alone,
            is_dead_letter=history.is_dead_letter,
            retries_max=config.retry_max_times,
        )
        return Response(ext=to_ext(response))

    def note_dead_letter(self, group: str, message: MessageExt) -> None:
        """Remember that a message which crashed its consumer is now a dead letter.

        After another crash it may be delivered again, if the group has not yet committed past it.
        """
        history = self._histories.get(self._identify(group, message.topic, message.physical_offset))
        if history is not None and history.crashed_alone:
            history.is_dead_letter = True

    def _identify(self, group: str, topic: str, physical_offset: int) -> _HandledMessage:
        resets = self._offsets.generations.get(f"{topic}@{group}", 0)
        return _HandledMessage(group, topic, physical_offset, resets)

    def _note_start(
        self, message: _HandledMessage, client_id: str, *, is_alone: bool
    ) -> _CrashHistory:
        """Note that a client is about to handle a message, and return the message's history.

        If another client began it, reported no end and has left the group, that was a crash.
        """
        history = self._histories.pop(message, None) or _CrashHistory()
        if len(self._histories) >= HISTORIES_MAX:
            del self._histories[next(iter(self._histories))]
        self._histories[message] = history
        if history.client_id and self._has_vanished(message.group, history.client_id, client_id):
            history.crashes += 1
            history.crashed_alone = history.is_alone
        # A client that learns of a crash from this response does not start the message yet. It
        # reports again, with `is_alone`, once no other message is in a handler.
        will_start = is_alone or not history.crashes
        history.client_id = client_id if will_start else ""
        history.is_alone = is_alone
        return history

    def _has_vanished(self, group: str, former_id: str, asking_id: str) -> bool:
        return former_id != asking_id and not self._sessions.is_member(group, former_id)

    def _note_end(self, message: _HandledMessage, client_id: str) -> None:
        history = self._histories.get(message)
        if history is not None and history.client_id == client_id:
            del self._histories[message]
