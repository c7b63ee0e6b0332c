"""Stores similar sends of one socket read together, as a burst, which is cheaper than singly.

    read ─▶ SendForm.cut ─▶ columns ─▶ one append ─▶ columns of answers

A form (`SendForm`) matches frames that differ only in queue, time, UNIQ_KEY and body. The checks of
`send.py` give the same result for all of them, so they run once, when the form is learnt. Each
burst checks only that the store accepts messages and that the topic is unchanged.

A burst only ever succeeds. A send with a bad queue id or another header is handled singly. After a
refusal so is the rest of the read, because a new attempt at each frame would take quadratic time. A
burst waits for the flush or the slave as a whole (`Send.answer_plain`). With the native module a
burst may have one message; in Python columns do not pay for that.

There are at most `FORMS_MAX` forms. One is learnt when `SEEN_MIN` frames had the size of their
neighbour. If that fails, or after `MISSES_MAX` mismatches in a row, the size rests for
`RESTING_FRAMES` frames.
"""

from collections.abc import Callable
from typing import Final, final

from broker_trio.access.gate import AccessGate
from broker_trio.broker.produce.send import Plain, Send
from broker_trio.model.errors import Refused
from broker_trio.native import WHY_MISSING
from broker_trio.remoting.dispatch import ONE_BY_ONE, Burst, Session
from broker_trio.store.log.appender import MessageRun
from broker_trio.wire.sends.burst import HEAD_BYTES, Cut, SendForm, cut_frames, form_of
from broker_trio.wire.sends.burst_replies import RunReplies

FORMS_MAX: Final = 256
SIZES_MAX: Final = 4_096
SEEN_MIN: Final = 4
MISSES_MAX: Final = 16
RESTING_FRAMES: Final = 500

TakeCommits = Callable[[bytes | bytearray, int, int], Burst | None]


@final
class Form:
    """A form of frames, with the checked facts that all its messages share."""

    __slots__ = ("form", "misses", "plain")

    def __init__(self, form: SendForm, plain: Plain) -> None:
        self.form, self.plain, self.misses = form, plain, 0


@final
class Bursts:
    """Learns the forms of the producers' frames, and stores the bursts that match them."""

    def __init__(self, send: Send, gate: AccessGate | None, take_commits: TakeCommits) -> None:
        self._send, self._gate, self._take_commits = send, gate, take_commits
        self._forms: dict[bytes, Form] = {}  # by length and header length
        self._seen: dict[bytes, int] = {}  # negative while a size rests
        self._last_head = b""
        send.on_forget += self._forms.clear, self._seen.clear

    def take(self, session: Session, data: bytes | bytearray, at: int) -> Burst | None:
        """Store and answer the burst that begins at `at`, or change nothing: see `TakeBurst`."""
        head = bytes(data[at : at + HEAD_BYTES])
        size = 4 + int.from_bytes(head[:4])
        if len(data) < at + size or (self._gate is not None and self._gate.is_stranger(session)):
            return None
        known = self._forms.get(head)
        if known is None or WHY_MISSING:
            has_twin = data.startswith(head, at + size) and len(data) >= at + 2 * size
            last_head, self._last_head = self._last_head, head
            if not has_twin and (head != last_head or WHY_MISSING):
                return None
            known = known or self._learn(head, data, at)
            if known is None:
                if not has_twin or self._gate is not None:
                    return None  # with accounts, each decision has its signature and rights checked
                return self._take_commits(data, at, size)
        cut = cut_frames(known.form, data, at)
        if cut is None:
            known.misses += 1
            if known.misses > MISSES_MAX:
                del self._forms[head]
            return None
        known.misses = 0
        try:
            return self._append(session, known, cut)
        except Refused:
            return ONE_BY_ONE

    def _append(self, session: Session, known: Form, cut: Cut) -> Burst | None:
        plain, queue_ids = known.plain, cut.queue_ids
        if max(queue_ids) >= plain.target.queue_id_max:
            return None
        if plain.diversion is not None and len(str(min(queue_ids))) != len(str(max(queue_ids))):
            return ONE_BY_ONE  # REAL_QID would give the records different sizes
        gate = self._gate
        sender = None if gate is None else gate.sender_of_burst(session, known.form, cut)
        if gate is not None and sender is None:
            return ONE_BY_ONE
        host, host_flag = self._send.host_of(session)
        before, after = plain.before, plain.after
        run = MessageRun(
            plain.target.config.topic_name,
            queue_ids,
            plain.flag,
            plain.sys_flag | host_flag,
            cut.born_timestamps_ms,
            host,
            cut.bodies,
            [before + key + after for key in cut.uniq_keys],
            plain.tags_code,
        )
        (begin, size, offsets), handles = self._send.append_plain(plain, run, cut.uniq_keys)
        if gate is not None and sender is not None:
            gate.count_burst(sender, len(queue_ids))
        prefix = self._send.id_prefix.encode()
        form = known.form
        replies = RunReplies(
            form.command.serialize, form.opaque, cut, offsets, begin, size, prefix, handles
        )
        burst = Burst(len(queue_ids), cut.size)
        self._send.answer_plain(burst, replies)
        return burst

    def _learn(self, head: bytes, data: bytes | bytearray, at: int) -> Form | None:
        """Learn the form of the frame at `at`, if its size is frequent and the send is plain."""
        seen = self._seen.get(head, 0) + 1
        if len(self._seen) >= SIZES_MAX:
            self._seen.clear()
        self._seen[head] = seen
        if seen < SEEN_MIN or len(head) < HEAD_BYTES:
            return None
        self._seen[head] = -RESTING_FRAMES
        if len(self._forms) >= FORMS_MAX:
            self._forms.clear()
        form = form_of(data, at)
        plain = None if form is None else self._send.plain_of(form.command, form.before, form.after)
        if form is None or plain is None:
            return None
        known = self._forms[head] = Form(form, plain)
        return known
