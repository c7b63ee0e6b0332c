"""Stores the sends of one producer and topic in a socket read together, as a burst.

    read ─▶ cut_frames ─▶ columns ─▶ one append ─▶ columns of answers

A form (`SendForm`) matches frames that differ only in queue, time, properties and body. The checks
of `send.py` that depend on the other fields run once, when the form is learnt. Each burst has its
queues, signatures and properties checked, and must be admitted as any send is.

A burst only ever succeeds. If one of its sends is unusual or refused, the rest of the read is
handled singly, because a new attempt at each frame would take quadratic time. A burst waits for the
flush or the slave as a whole (`Send.answer_plain`). With the native module a burst may have one
message; in Python columns do not pay for that.

Learning a form takes as long as several sends. So a connection tries it at its `PATIENCE_MIN`th
single send, and then after twice as many each time, up to `PATIENCE_MAX`.
"""

from collections.abc import Callable
from typing import Final, final

from broker_trio.access.gate import AccessGate, BurstSender
from broker_trio.broker.produce.send import Plain, Send
from broker_trio.model.errors import Refused
from broker_trio.native import WHY_MISSING
from broker_trio.remoting.dispatch import ONE_BY_ONE, Burst, Session
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.sends.burst import (
    FRAME_MAX,
    HEAD_BYTES,
    HEADER_MAX,
    Cut,
    SendForm,
    cut_frames,
    form_of,
)

FORMS_A_CONNECTION_MAX: Final = 8
FORMS_MAX: Final = 1_024  # learnt by all connections; then all begin again
PATIENCE_MIN, PATIENCE_MAX = 4, 512
MISSES_MAX: Final = 16  # bursts in a row that could not be stored; then their form is dropped

TakeCommits = Callable[[bytes | bytearray, int, int], Burst | None]


@final
class KnownForms:
    """The forms of one connection, newest first, each with the checked facts of its messages."""

    __slots__ = ("forms", "misses", "patience", "plains", "senders", "singles")

    def __init__(self) -> None:
        self.forms: list[SendForm] = []
        self.plains: dict[SendForm, Plain] = {}
        self.senders: dict[SendForm, BurstSender] = {}
        self.misses = self.singles = 0
        self.patience = PATIENCE_MIN

    def add(self, form: SendForm, plain: Plain) -> None:
        if len(self.forms) >= FORMS_A_CONNECTION_MAX:
            self.drop(self.forms[-1])
        self.forms.insert(0, form)
        self.plains[form] = plain

    def drop(self, form: SendForm) -> None:
        self.forms.remove(form)
        del self.plains[form]
        self.senders.pop(form, None)


@final
class Bursts:
    """Learns the forms of the producers' frames, and stores the bursts that match them."""

    def __init__(
        self, send: Send, gate: AccessGate | None, take_commits: TakeCommits, limits: RemotingLimits
    ) -> None:
        self._send, self._gate, self._take_commits = send, gate, take_commits
        self._known: dict[int, KnownForms] = {}  # by connection
        self._learnt = 0
        # The frames of a burst do not pass the connection's limits, so they must be within them.
        self._learns = limits.frame_bytes_max >= FRAME_MAX and limits.header_bytes_max >= HEADER_MAX
        send.on_forget.append(self._known.clear)
        send.on_close.append(lambda session: self._known.pop(session.id, None))

    def take(self, session: Session, data: bytes | bytearray, at: int) -> Burst | None:
        """Store and answer the burst that begins at `at`, or change nothing: see `TakeBurst`."""
        if self._gate is not None and self._gate.is_stranger(session):
            return None
        if WHY_MISSING and len(data) <= at + 4 + int.from_bytes(data[at : at + 4]):
            return None
        known = self._known.get(session.id)
        if known is None or (cut := cut_frames(known.forms, data, at)) is None:
            return self._take_other(session, data, at)
        try:
            burst = self._append(session, known, cut)
        except Refused:
            return ONE_BY_ONE
        if burst is not None:
            known.misses = 0
            return burst
        known.misses += 1
        if known.misses > MISSES_MAX:
            known.drop(cut.form)
        return ONE_BY_ONE

    def _append(self, session: Session, known: KnownForms, cut: Cut) -> Burst | None:
        gate, form, sender = self._gate, cut.form, None
        if gate is not None:
            sender = gate.sender_of_burst(session, cut, known.senders.get(form))
            if sender is None:
                return None
            known.senders[form] = sender
        replies = self._send.append_plain(session, known.plains[form], cut)
        if replies is None:
            return None
        if gate is not None and sender is not None:
            gate.count_burst(sender, len(cut.bodies))
        burst = Burst(len(cut.bodies), cut.size)
        self._send.answer_plain(burst, replies)
        return burst

    def _take_other(self, session: Session, data: bytes | bytearray, at: int) -> Burst | None:
        """Handle a frame of no known form: a send may teach one, and commits form bursts too."""
        head = bytes(data[at : at + HEAD_BYTES])
        size = 4 + int.from_bytes(head[:4])
        if len(data) < at + size:
            return None
        if data.find(b"UNIQ_KEY", at, at + HEAD_BYTES + int.from_bytes(head[5:])) >= 0:
            return self.take(session, data, at) if self._learn(session, data, at) else None
        # With accounts, each decision has its signature and rights checked.
        if self._gate is None and data.startswith(head, at + size) and len(data) >= at + 2 * size:
            return self._take_commits(data, at, size)
        return None

    def _learn(self, session: Session, data: bytes | bytearray, at: int) -> bool:
        """Count a single send, and learn its form if that is due and the send is usual."""
        known = self._known.get(session.id) or self._known.setdefault(session.id, KnownForms())
        known.singles += 1
        if known.singles < known.patience or not self._learns:
            return False
        known.singles, known.patience = 0, min(2 * known.patience, PATIENCE_MAX)
        form = form_of(data, at)
        plain = form and self._send.plain_of(form.command)
        if form is None or plain is None or cut_frames([form], data, at) is None:
            return False
        self._learnt += 1
        if self._learnt % FORMS_MAX == 0:
            for other in self._known.values():
                other.forms, other.plains, other.senders = [], {}, {}
        known.add(form, plain)
        return True
