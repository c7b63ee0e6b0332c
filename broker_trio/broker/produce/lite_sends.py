"""Checks sends to lite topics, and queues those whose lite topic is not in memory yet.

The index of the lite topics' names is on disk, and a send needs its lite topic's entry to get the
next offset.

    a send ─▶ its name is in memory, and no earlier send waits for it ─▶ it is appended
           └▶ it waits in a queue ─▶ a thread reads the names ─▶ it is handled again, in order

A task for each such send would not keep the order of sends that one client has pipelined.
"""

from collections import Counter, deque
from collections.abc import Callable
from itertools import islice
from typing import Final, NamedTuple, final

import trio

from broker_trio.broker.pair.acks import MustForward
from broker_trio.broker.produce.admission import SendTarget
from broker_trio.broker.produce.properties import Scanned
from broker_trio.broker.role import BrokerRole
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.lite import check_lite_topic
from broker_trio.model.message import PROPERTY_SHARDING_KEY
from broker_trio.model.names import TRANS_HALF_TOPIC, is_dlq
from broker_trio.remoting.dispatch import (
    PARKED,
    REQUEST_ERRORS,
    Later,
    Parked,
    Request,
    Response,
    Session,
    error_response,
)
from broker_trio.store.lite.file import index_is_busy
from broker_trio.store.lite.records import LiteKey
from broker_trio.store.store import Store
from broker_trio.wire.headers.send import SendMessageRequestHeader
from broker_trio.wire.records.properties import find_property

WAITING_MAX: Final = 20_000
WAITING_BYTES_MAX: Final = 64 << 20
HANDLED_AT_ONCE: Final = 256
EXCLUDED_PROPERTIES: Final = {
    PROPERTY_SHARDING_KEY.encode(): "message group",
    b"_SYS_MSG_PRIORITY_": "priority",
}

HandleSend = Callable[[Request, SendMessageRequestHeader], Response | Parked | Later]


class NameNotLoaded(Exception):
    """A send must wait until its lite topic is loaded from the index. Nothing has changed."""

    def __init__(self, key: LiteKey) -> None:
        self.key = key


class WaitingSend(NamedTuple):
    """A send that waits for its lite topic. `size` counts its body and its properties."""

    request: Request
    header: SendMessageRequestHeader
    key: LiteKey
    size: int


def choose_lite_topic(target: SendTarget, scanned: Scanned) -> str:
    """Return the lite topic that a message with `__LITE_TOPIC` enters, or "". Raises `Refused`.

    A retry or a dead letter keeps that property only to say where it came from.
    """
    topic = target.config.topic_name
    if target.is_retry or is_dlq(topic):
        return ""
    try:
        check_lite_topic(scanned.lite_topic)
    except ValueError as error:
        raise Refused(ResponseCode.MESSAGE_ILLEGAL, str(error)) from None
    if not target.is_lite_parent:
        raise Refused(
            ResponseCode.MESSAGE_ILLEGAL,
            f"topic {topic} has no lite topics, because its message.type is not LITE: send "
            "without a lite topic (__LITE_TOPIC), or to a parent, which `broker-trio topic create "
            "NAME --lite` or the attribute +message.type=LITE makes",
        )
    excluded = _find_excluded_feature(scanned)
    if excluded:
        remark = f"a message for a lite topic takes no {excluded}"
        raise Refused(ResponseCode.MESSAGE_ILLEGAL, remark)
    return scanned.lite_topic


def _find_excluded_feature(scanned: Scanned) -> str:
    if scanned.diverted_to == TRANS_HALF_TOPIC:
        return "transaction"
    if scanned.diverted_to or scanned.delay_level:
        return "delay and no timer"
    for name, feature in EXCLUDED_PROPERTIES.items():
        if find_property(scanned.stored, name) is not None:
            return feature
    return ""


@final
class LiteSendQueue:
    """The sends of one broker that wait for the index of lite topics."""

    def __init__(
        self,
        store: Store,
        role: BrokerRole,
        handle_send: HandleSend,
        forget_session: Callable[[Session], None],
    ) -> None:
        self._store = store
        self._role = role
        self._handle_send = handle_send
        self._forget_session = forget_session
        self._waiting: deque[WaitingSend] = deque()
        self._counts = Counter[LiteKey]()
        self._waiting_bytes = 0
        self._is_handling = False  # The first waiting send is handled again just now.
        self._idle = trio.lowlevel.ParkingLot()
        self.refused_full = 0  # Sends that were refused at a limit of the queue.

    @property
    def waiting_count(self) -> int:
        return len(self._waiting)

    @property
    def fill(self) -> float:
        """Return the share of its limits that the queue uses."""
        return max(len(self._waiting) / WAITING_MAX, self._waiting_bytes / WAITING_BYTES_MAX)

    def check_turn(self, key: LiteKey) -> None:
        """Raise `NameNotLoaded` unless a send to this lite topic can be appended now."""
        if key in self._counts and not self._is_handling:
            raise NameNotLoaded(key)
        try:
            self._store.lite.find_nowait(*key)
        except trio.WouldBlock:
            raise NameNotLoaded(key) from None

    def add(self, request: Request, header: SendMessageRequestHeader, key: LiteKey) -> Parked:
        """Queue a send for which `check_turn` has raised. Raises `Refused`."""
        size = len(request.command.body) + len(header.properties or "")
        is_full = len(self._waiting) >= WAITING_MAX or self._waiting_bytes > WAITING_BYTES_MAX
        if is_full or request.session.parked_full or self._is_handling:
            self.refused_full += 1
            raise index_is_busy(
                f"has {len(self._waiting)} sends of {self._waiting_bytes} bytes waiting, limits "
                f"{WAITING_MAX}, {WAITING_BYTES_MAX} and remoting.parked_max"
            )
        self._waiting.append(WaitingSend(request, header, key, size))
        self._counts[key] += 1
        self._waiting_bytes += size
        self._idle.unpark()
        return PARKED

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Load names and handle their sends until cancelled. Raises `StoreFailed`."""
        task_status.started()
        while True:
            if not self._waiting:
                await self._idle.park()
            sends = list(islice(self._waiting, HANDLED_AT_ONCE))
            try:
                await self._store.lite.load_keys([send.key for send in sends])
            except Refused as refusal:
                self._refuse_all(refusal)
            except OSError as error:
                self._refuse_all(index_is_busy(f"cannot be read ({error.strerror})"))
            else:
                for _ in sends:
                    self._handle_first()
                for send in sends:  # A connection that closed meanwhile must not stay cached.
                    self._forget_session(send.request.session)
                self._store.write_out()

    def _handle_first(self) -> None:
        send = self._take_first()
        self._is_handling = True
        try:
            result = self._handle_send(send.request, send.header)
        except MustForward:  # The role changed while it waited.
            result = self._role.queue_for_forwarding(send.request)
        except REQUEST_ERRORS as error:
            result = error_response(error)
        finally:
            self._is_handling = False
        if isinstance(result, Response):
            send.request.respond(result)

    def _refuse_all(self, refusal: Refused) -> None:
        """Refuse every waiting send, because any that stayed would overtake the refused ones."""
        while self._waiting:
            self._take_first().request.respond(error_response(refusal))

    def _take_first(self) -> WaitingSend:
        send = self._waiting.popleft()
        self._waiting_bytes -= send.size
        self._counts[send.key] -= 1
        if not self._counts[send.key]:
            del self._counts[send.key]
        return send
