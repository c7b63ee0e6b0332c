"""Learns the forms (`wire/forms/`) of each connection's requests, and serves those that have one.

    frame ─▶ of a known form? ─▶ signed and allowed? ─▶ usual and not refused? ─▶ answer
                  └─ no ──────────────┴─ no ─────────────────┴─ no ─▶ the dispatcher

A request that is served by its form only ever succeeds. If it is unusual or refused, nothing has
changed, and the dispatcher finds the reason again. Only a refusal for lack of space in the log, or
a damaged record, is then counted twice.

Learning a form takes as long as several requests. So a connection tries it at the `PATIENCE_MIN`th
frame that fits none of its forms, and then after twice as many each time, up to `PATIENCE_MAX`.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final, Generic, TypeVar, final

from broker_trio.access.gate import AccessGate, BurstSender
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Burst, Session, Taken
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.forms.requests import HEADER_MAX, OfForm, RequestForm, Varying, learn_form
from broker_trio.wire.frames.command import Command

FORMS_A_CONNECTION_MAX: Final = 8
FORMS_MAX: Final = 1_024  # learnt by all connections; then all begin again
PATIENCE_MIN, PATIENCE_MAX = 4, 512
MISSES_MAX: Final = 16  # times in a row that a form did not serve; then it is dropped

Facts = TypeVar("Facts")
C = TypeVar("C", bound=OfForm)


@final
class KnownForm(Generic[Facts]):
    """What was found out about the requests of one form."""

    __slots__ = ("facts", "misses", "sender")

    def __init__(self, facts: Facts) -> None:
        self.facts, self.misses = facts, 0
        self.sender: BurstSender | None = None


@final
class ConnectionForms(Generic[Facts]):
    """The forms of one connection, newest first."""

    __slots__ = ("forms", "known", "patience", "unknown_count")

    def __init__(self) -> None:
        self.forms: list[RequestForm] = []
        self.known: dict[RequestForm, KnownForm[Facts]] = {}
        self.patience, self.unknown_count = PATIENCE_MIN, 0

    def add(self, form: RequestForm, facts: Facts) -> None:
        if len(self.forms) >= FORMS_A_CONNECTION_MAX:
            self.drop(self.forms[-1])
        self.forms.insert(0, form)
        self.known[form] = KnownForm(facts)

    def drop(self, form: RequestForm) -> None:
        self.forms.remove(form)
        del self.known[form]


class LearntForms(ABC, Generic[Facts, C]):
    """Learns and serves one kind of request. Its subclass says what a form tells, and serves."""

    _after_miss: Burst | None = None  # the result of `take` if a form did not serve

    def __init__(
        self,
        varying: Varying,
        cut: Callable[[int, list[RequestForm], bytes | bytearray, int], C | None],
        gate: AccessGate | None,
        limits: RemotingLimits,
    ) -> None:
        self._varying, self._cut, self._gate = varying, cut, gate
        self._connections: dict[int, ConnectionForms[Facts]] = {}
        self._learnt = 0
        # These frames do not pass the connection's limits, so they must be within them.
        self._size_max = limits.frame_bytes_max
        self._learns = limits.header_bytes_max >= HEADER_MAX

    @abstractmethod
    def _facts_of(self, command: Command) -> Facts | None:
        """What all requests of this one's form share; None if they cannot be served by it."""

    @abstractmethod
    def _serve(self, session: Session, facts: Facts, cut: C) -> Taken | None:
        """Handle and answer the requests. Changes nothing if it gives None or raises `Refused`."""

    def take(self, session: Session, data: bytes | bytearray, at: int) -> Taken | None:
        """See `Dispatcher`."""
        gate = self._gate
        if gate is not None and gate.is_stranger(session):
            return None
        own = self._connections.get(session.id)
        if own is None or (cut := self._cut(self._size_max, own.forms, data, at)) is None:
            return self._take_unknown(session, data, at)
        known = own.known[cut.form]
        try:
            if gate is None:
                taken = self._serve(session, known.facts, cut)
            else:
                sender = known.sender = gate.sender_of_burst(session, cut, known.sender)
                taken = sender and self._serve(session, known.facts, cut)
                if sender and taken:
                    gate.count_burst(sender, taken.frames)
        except Refused:
            taken = None
        if taken:
            known.misses = 0
            return taken
        known.misses += 1
        if known.misses > MISSES_MAX:
            own.drop(cut.form)
        return self._after_miss

    def _take_unknown(self, session: Session, data: bytes | bytearray, at: int) -> Taken | None:
        """Count a frame of no known form, and learn its form if that is due."""
        if len(data) < at + 4 + int.from_bytes(data[at : at + 4]) or not self._learns:
            return None
        own = self._connections.get(session.id)
        if own is None:
            own = self._connections[session.id] = ConnectionForms()
        own.unknown_count += 1
        if own.unknown_count < own.patience:
            return None
        own.unknown_count, own.patience = 0, min(2 * own.patience, PATIENCE_MAX)
        form = learn_form(data, at, self._varying)
        facts = form and self._facts_of(form.command)
        if form is None or facts is None or self._cut(self._size_max, [form], data, at) is None:
            return None
        self._learnt += 1
        if self._learnt % FORMS_MAX == 0:
            for other in self._connections.values():
                other.forms, other.known = [], {}
        own.add(form, facts)
        return self.take(session, data, at)

    def forget_all(self) -> None:
        """Begin again, because the facts may have changed."""
        self._connections.clear()

    def closed(self, session: Session) -> None:
        self._connections.pop(session.id, None)
