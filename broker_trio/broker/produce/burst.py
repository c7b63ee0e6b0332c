"""Stores sends and batches that have a learnt form (`learnt_forms.py`).

    read ─▶ cut_frames ─▶ columns ─▶ one append ─▶ columns of answers

The sends of one form in a socket read are stored together, as a *burst*; a batch is stored alone.
The checks of `send.py` that depend on the fields of the form run once, when it is learnt. Queues,
signatures and properties are checked each time, and each burst must be admitted as any send is.

A burst waits for the flush or the slave as a whole (`Send.answer_plain`). With the native module a
burst may have one message; in Python columns do not pay for that.
"""

from collections.abc import Callable
from typing import final

from broker_trio.access.gate import AccessGate
from broker_trio.broker.learnt_forms import LearntForms
from broker_trio.broker.produce.send import Plain, Send
from broker_trio.model.codes import RequestCode
from broker_trio.native import WHY_MISSING
from broker_trio.remoting.dispatch import ONE_BY_ONE, Session, Take, Taken
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.forms.pattern import HEAD_BYTES
from broker_trio.wire.forms.requests import CutRequest, cut_request
from broker_trio.wire.frames.command import Command
from broker_trio.wire.sends.burst import FRAME_MAX, IN_SENDS, Cut, cut_frames

TakeCommits = Callable[[bytes | bytearray, int, int], Taken | None]
SEND, BATCH = int(RequestCode.SEND_MESSAGE_V2), int(RequestCode.SEND_BATCH_MESSAGE)


@final
class Bursts(LearntForms[Plain, Cut]):
    """Stores the single sends of a form together, and lets one-way commits form bursts too."""

    _after_miss = ONE_BY_ONE  # a new attempt at each frame of the read would take quadratic time

    def __init__(
        self, send: Send, gate: AccessGate | None, take_commits: TakeCommits, limits: RemotingLimits
    ) -> None:
        super().__init__(IN_SENDS, cut_frames, gate, limits)
        self._send, self._take_commits = send, take_commits
        self._size_max = min(self._size_max, FRAME_MAX)
        self.take_burst: Take = self._take_several if WHY_MISSING else self.take
        send.on_forget.append(self.forget_all)

    def _take_several(self, session: Session, data: bytes | bytearray, at: int) -> Taken | None:
        is_last = len(data) <= at + 4 + int.from_bytes(data[at : at + 4])
        return None if is_last else self.take(session, data, at)

    def _facts_of(self, command: Command) -> Plain | None:
        return self._send.plain_of(command, is_batch=False) if command.code == SEND else None

    def _serve(self, session: Session, facts: Plain, cut: Cut) -> Taken | None:
        replies = self._send.append_plain(session, facts, cut)
        return replies and self._send.answer_plain(SEND, cut.size, replies)

    def _take_unknown(self, session: Session, data: bytes | bytearray, at: int) -> Taken | None:
        head = bytes(data[at : at + HEAD_BYTES])
        if data.find(b"UNIQ_KEY", at, at + HEAD_BYTES + int.from_bytes(head[5:])) >= 0:
            return super()._take_unknown(session, data, at)
        size = 4 + int.from_bytes(head[:4])
        # With accounts, each decision has its signature and rights checked.
        if self._gate is None and data.startswith(head, at + size) and len(data) >= at + 2 * size:
            return self._take_commits(data, at, size)
        return None


@final
class KnownBatches(LearntForms[Plain, CutRequest]):
    """Stores the batches of a form, one at a time."""

    def __init__(self, send: Send, gate: AccessGate | None, limits: RemotingLimits) -> None:
        super().__init__(IN_SENDS, cut_request, gate, limits)
        self._send = send
        send.on_forget.append(self.forget_all)

    def _facts_of(self, command: Command) -> Plain | None:
        return self._send.plain_of(command, is_batch=True) if command.code == BATCH else None

    def _serve(self, session: Session, facts: Plain, cut: CutRequest) -> Taken | None:
        reply = self._send.append_plain_batch(session, facts, cut)
        return reply and self._send.answer_plain(BATCH, cut.size, reply)
