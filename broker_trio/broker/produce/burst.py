"""Learns the forms (`wire/sends/burst.py`) of each connection's sends, and stores bursts by them.

    frames ─▶ of a known form? ─▶ signed and allowed? ─▶ plain and admitted? ─▶ one append
                   └─ no ──────────────┴─ no ─────────────────┴─ no ─▶ `Send`, one by one

The checks of `send.py` that depend on the fields of the form run once, when it is learnt. Queues,
signatures, rights and properties are checked each time. A burst only ever succeeds. If a send is
unusual or refused, nothing has changed, and its route finds the reason again. Only a refusal for
lack of space in the log is then counted twice. The last frame of a read begins no burst.

Learning a form takes as long as several requests. So a connection tries it at the `PATIENCE_MIN`th
frame that fits none of its forms, and then after twice as many each time, up to `PATIENCE_MAX`.
"""

from typing import Final, final

from broker_trio.access.gate import AccessGate
from broker_trio.broker.produce.send import Plain, Send
from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import ONE_BY_ONE, Burst, Session
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.sends.burst import (
    FRAME_MAX,
    HEADER_MAX,
    Cut,
    SendForm,
    cut_frames,
    learn_form,
)

FORMS_A_CONNECTION_MAX: Final = 8
FORMS_MAX: Final = 1_024  # learnt by all connections; then all begin again
PATIENCE_MIN, PATIENCE_MAX = 4, 512
MISSES_MAX: Final = 16  # times in a row that a form did not serve; then it is dropped


@final
class ConnectionForms:
    """The forms of one connection, newest first."""

    __slots__ = ("forms", "misses", "patience", "plain", "unknown_count")

    def __init__(self) -> None:
        self.forms: list[SendForm] = []
        self.plain: dict[SendForm, Plain] = {}
        self.misses: dict[SendForm, int] = {}
        self.patience, self.unknown_count = PATIENCE_MIN, 0

    def add(self, form: SendForm, plain: Plain) -> None:
        if len(self.forms) >= FORMS_A_CONNECTION_MAX:
            self.drop(self.forms[-1])
        self.forms.insert(0, form)
        self.plain[form], self.misses[form] = plain, 0

    def drop(self, form: SendForm) -> None:
        self.forms.remove(form)
        del self.plain[form], self.misses[form]


@final
class Bursts:
    """Stores the sends of one form and one socket read together."""

    def __init__(self, send: Send, gate: AccessGate | None, limits: RemotingLimits) -> None:
        self._send, self._gate = send, gate
        self._connections: dict[int, ConnectionForms] = {}
        self._learnt = 0
        # These frames do not pass the connection's limits, so they must be within them.
        self._size_max = min(limits.frame_bytes_max, FRAME_MAX)
        self._learns = limits.header_bytes_max >= HEADER_MAX
        send.on_forget.append(self._connections.clear)

    def take(self, session: Session, data: bytes | bytearray, at: int) -> Burst | None:
        """See `Dispatcher`."""
        is_last = len(data) <= at + 4 + int.from_bytes(data[at : at + 4])
        if is_last or (self._gate is not None and self._gate.is_stranger(session)):
            return None
        own = self._connections.get(session.id)
        if own is None:
            own = self._connections[session.id] = ConnectionForms()
        cut = cut_frames(self._size_max, own.forms, data, at) or self._learn(own, data, at)
        if cut is None:
            return None
        try:
            burst = self._serve(session, own.plain[cut.form], cut)
        except Refused:
            burst = None
        own.misses[cut.form] = 0 if burst else own.misses[cut.form] + 1
        if own.misses[cut.form] > MISSES_MAX:
            own.drop(cut.form)
        return burst or ONE_BY_ONE  # a new attempt at each frame would take quadratic time

    def _serve(self, session: Session, plain: Plain, cut: Cut) -> Burst | None:
        if self._gate is None:
            return self._send.append_burst(session, "", plain, cut)
        sender = self._gate.sender_of_burst(session, cut)
        burst = sender and self._send.append_burst(session, sender.name, plain, cut)
        if sender and burst:
            self._gate.admit(sender, burst.frames)
        return burst

    def _learn(self, own: ConnectionForms, data: bytes | bytearray, at: int) -> Cut | None:
        """Count a frame of no known form, and learn its form if that is due."""
        own.unknown_count += 1
        if own.unknown_count < own.patience or not self._learns:
            return None
        own.unknown_count, own.patience = 0, min(2 * own.patience, PATIENCE_MAX)
        form = learn_form(data, at)
        if form is None or form.command.code != RequestCode.SEND_MESSAGE_V2:
            return None
        plain, cut = self._send.plain_of(form.command), cut_frames(self._size_max, [form], data, at)
        if plain is None or cut is None:
            return None
        self._learnt += 1
        if self._learnt % FORMS_MAX == 0:
            for other in self._connections.values():
                other.forms, other.plain, other.misses = [], {}, {}
        own.add(form, plain)
        return cut

    def closed(self, session: Session) -> None:
        self._connections.pop(session.id, None)
