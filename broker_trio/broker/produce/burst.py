"""Learns the header templates of each connection's sends, and appends bursts by them.

    frames ─▶ a known template? ─▶ signed and allowed? ─▶ plain and admitted? ─▶ one append
                   └─ no ──────────────┴─ no ─────────────────┴─ no ─▶ `Send`, one by one

wire/sends/burst.py defines the templates. The checks of `send.py` that depend only on a template's
fields run once, when it is learnt. Queues, signatures, rights and properties are checked each time.

A burst only ever succeeds. If a send is unusual or refused, nothing has changed, and
`Send.handle_send` finds the reason again. Only a refusal for lack of space in the log is then
counted twice. The last frame of a read begins no burst.

Learning a template takes as long as several requests. So a connection tries it at the
`PATIENCE_MIN`th frame that fits none of its templates, and then after twice as many frames each
time, up to `PATIENCE_MAX`.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

from broker_trio.access.gate import AccessGate
from broker_trio.broker.produce.send import BurstHeader, Send
from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.names import TRANS_HALF_TOPIC
from broker_trio.remoting.dispatch import ONE_BY_ONE, Burst, Session
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.frames.command import ONEWAY, Command
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.sends.burst import (
    FRAME_MAX,
    HEADER_MAX,
    BurstFrames,
    SendTemplate,
    join_bursts,
    learn_template,
    read_burst,
)

LENGTH_BYTES: Final = 4  # Each frame begins with the length of its rest.
TEMPLATES_PER_CONNECTION_MAX: Final = 8
TEMPLATES_MAX: Final = 1_024  # When all connections have learnt so many, all templates are dropped.
PATIENCE_MIN: Final = 4
PATIENCE_MAX: Final = 512
GATHERED_MAX: Final = 128  # So many decisions, and runs of half messages, make one burst.
END_TRANSACTION: Final = int(RequestCode.END_TRANSACTION)
MISSES_MAX: Final = 16  # A template is dropped when more bursts than this fail in a row.


@dataclass(slots=True)
class _TemplateUse:
    """What is known about the sends that fit one template."""

    header: BurstHeader
    misses: int = 0  # So many of its bursts have failed in a row.


@final
class ConnectionTemplates:
    """The header templates of one connection."""

    __slots__ = ("newest_first", "patience", "unknown_frames", "uses")

    def __init__(self) -> None:
        self.newest_first: list[SendTemplate] = []
        self.uses: dict[SendTemplate, _TemplateUse] = {}
        self.patience = PATIENCE_MIN
        self.unknown_frames = 0

    def add(self, template: SendTemplate, header: BurstHeader) -> None:
        if len(self.newest_first) >= TEMPLATES_PER_CONNECTION_MAX:
            self.drop(self.newest_first[-1])
        self.newest_first.insert(0, template)
        self.uses[template] = _TemplateUse(header)

    def drop(self, template: SendTemplate) -> None:
        self.newest_first.remove(template)
        del self.uses[template]

    def drop_all(self) -> None:
        self.newest_first = []
        self.uses = {}


@final
class Bursts:
    """Appends the sends of one template and one socket read together."""

    def __init__(self, send: Send, gate: AccessGate | None, limits: RemotingLimits) -> None:
        self._send = send
        self._gate = gate
        self._limits = limits
        self._connections: dict[int, ConnectionTemplates] = {}  # The key is the session's id.
        self._learnt_count = 0
        # The connection does not check these frames, so they must be within its limits.
        self._frame_bytes_max = min(limits.frame_bytes_max, FRAME_MAX)
        self._may_learn = limits.header_bytes_max >= HEADER_MAX
        send.on_targets_dropped.append(self._connections.clear)

    def take(self, session: Session, data: bytes | bytearray, at: int) -> Burst | None:
        """Append the burst that begins at `data[at]`, if any. See `Dispatcher.take_burst`."""
        frame_end = at + LENGTH_BYTES + int.from_bytes(data[at : at + LENGTH_BYTES])
        if frame_end >= len(data):
            return None
        if self._gate is not None and self._gate.is_unauthenticated(session):
            return None
        templates = self._connections.get(session.id)
        if templates is None:
            templates = ConnectionTemplates()
            self._connections[session.id] = templates
        frames = read_burst(self._frame_bytes_max, templates.newest_first, data, at)
        if frames is None:
            frames = self._learn_template(templates, data, at)
        if frames is None:
            return None
        use = templates.uses[frames.template]
        decisions: Sequence[Command] = ()
        if use.header.diverted_to == TRANS_HALF_TOPIC:
            frames, decisions = self._gather_halves(frames, data, at)
        try:
            burst = self._append_if_allowed(session, use.header, frames)
        except Refused:
            burst = None  # Each send will get its own refusal.
        if burst is not None:
            use.misses = 0
            burst.passed_over = decisions
            return burst
        use.misses += 1
        if use.misses > MISSES_MAX:
            templates.drop(frames.template)
        return ONE_BY_ONE  # A new attempt at each frame would take quadratic time.

    def _gather_halves(
        self, first: BurstFrames, data: bytes | bytearray, at: int
    ) -> tuple[BurstFrames, list[Command]]:
        """Extend a burst of half messages past the one-way decisions between them.

        Each thread of a producer sends the two in turns. A decision names the offset of a half
        message that is acknowledged already, so it cannot concern one of this burst.
        """
        rest = FrameBuffer(self._limits.frame_bytes_max, self._limits.header_bytes_max)
        rest.receive_data(data)
        rest.skip(at + first.size)
        templates = [first.template]
        parts = [first]
        decisions: list[Command] = []
        end = at + first.size
        with suppress(RemoteProtocolError):  # The connection comes to that frame after the burst.
            while rest.buffered and len(parts) + len(decisions) < GATHERED_MAX:
                frames = read_burst(self._frame_bytes_max, templates, rest.data, rest.at)
                if frames is not None:
                    parts.append(frames)
                    rest.skip(frames.size)
                elif (command := rest.next_command()) is not None and _is_decision(command):
                    decisions.append(command)
                else:
                    break
                end = len(data) - rest.buffered
        return join_bursts(parts, end - at), decisions

    def _append_if_allowed(
        self, session: Session, header: BurstHeader, frames: BurstFrames
    ) -> Burst | None:
        if self._gate is None:
            return self._send.append_burst(session, "", header, frames)
        sender = self._gate.sender_of_burst(session, frames)
        if sender is None:
            return None
        burst = self._send.append_burst(session, sender.name, header, frames)
        if burst is not None:
            self._gate.admit(sender, burst.frames)
        return burst

    def _learn_template(
        self, templates: ConnectionTemplates, data: bytes | bytearray, at: int
    ) -> BurstFrames | None:
        """Count a frame that fits no template. If it is time, learn one, and return its frames."""
        templates.unknown_frames += 1
        if templates.unknown_frames < templates.patience or not self._may_learn:
            return None
        templates.unknown_frames = 0
        templates.patience = min(2 * templates.patience, PATIENCE_MAX)
        template = learn_template(data, at)
        if template is None or template.command.code != RequestCode.SEND_MESSAGE_V2:
            return None
        header = self._send.read_burst_header(template.command)
        frames = read_burst(self._frame_bytes_max, [template], data, at)
        if header is None or frames is None:
            return None
        self._learnt_count += 1
        if self._learnt_count % TEMPLATES_MAX == 0:
            for other in self._connections.values():
                other.drop_all()
        templates.add(template, header)
        return frames

    def session_closed(self, session: Session) -> None:
        self._connections.pop(session.id, None)


def _is_decision(command: Command) -> bool:
    return command.code == END_TRANSACTION and command.flag == ONEWAY
