"""Saves where each queue ended when the log lost its end, and which consumers have resumed.

    before   0 ... 9 │ 10 ... 29          a consumer is at 30, and the commit log loses its end
    after    0 ... 9 │ 10 ......... 69    other messages have got the offsets from 10 on
                     └ the loss point, to which that consumer is moved back

broker/consume/loss_causes.py notices a loss, and loss_guard.py there checks pulls and commits.
Pops need none of this: their cursors are records of the log, and are lost together with its end.

The master sends the whole table to its slave, ahead of the log. A reader that is missing from it
only repeats messages. A loss ages while a broker runs, so no step of the wall clock ends it.
"""

from typing import Final, final

import msgspec

from broker_trio.broker.tables import catalogue
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot
from broker_trio.wire import cbor

PATH: Final = catalogue.LOSS_POINTS.path
PERSIST_S: Final = 1.0
KEPT_S: Final = 24 * 3_600
AGING_STEP_S: Final = 600
LOSSES_MAX: Final = 16
READERS_MAX: Final = 20_000  # The table is encoded in one task step.
NO_POINT: Final = 2**63 - 1


class LogLoss(msgspec.Struct, kw_only=True):
    """One possible loss of the log's end. `points` has the queues' ends by topic and queue id."""

    number: int
    cause: str
    points: dict[str, list[int]]
    default_point: int  # the loss point of queues that are not in `points`
    age_s: int = 0

    def find_point(self, topic: str, queue_id: int) -> int:
        points = self.points.get(topic, ())
        return points[queue_id] if queue_id < len(points) else self.default_point


class SavedLosses(msgspec.Struct, kw_only=True):
    """The file's content. `readers` has, by queue id, the last loss that each one has passed."""

    losses: list[LogLoss] = []
    readers: dict[str, dict[int, int]] = {}
    has_unchecked_ends: bool = False


@final
class LossPoints:
    """The losses of one broker, the oldest first. Ordinarily there are none, and no file."""

    def __init__(self, disk: Disk, clock: Clock) -> None:
        self.file = MetadataFile(disk, PATH, interval_s=PERSIST_S)
        self.losses: list[LogLoss] = []
        self.revision = 0  # changes when `LossGuard` must forget what it knows of connections
        self.has_unchecked_ends = False  # No master has said where the expired queues end.
        self._readers: dict[str, dict[int, int]] = {}
        self._content: bytes | None = None
        self._clock = clock
        self._aged_at = clock.monotonic()

    def load(self) -> None:
        """Read the file. If it is damaged, the broker still starts."""
        saved = self.file.load(_decode_losses, self._encode, log_is_empty=True) or SavedLosses()
        self.losses = saved.losses
        self._readers = saved.readers
        self.has_unchecked_ends = saved.has_unchecked_ends

    def _encode(self) -> bytes:
        if self._content is None:
            saved = SavedLosses(
                losses=self.losses,
                readers=self._readers,
                has_unchecked_ends=self.has_unchecked_ends,
            )
            self._content = snapshot.with_checksum(cbor.dumps(msgspec.to_builtins(saved)))
        return self._content

    def _save_soon(self) -> None:
        self._content = None
        self.file.touch()

    def _save_at_once(self) -> None:
        self._content = None
        self.file.touch_urgently()

    # -- losses -----------------------------------------------------------------------------------

    def add(self, cause: str, points: dict[str, list[int]], *, default_point: int) -> None:
        self.expire()
        number = self.losses[-1].number + 1 if self.losses else 1
        loss = LogLoss(number=number, cause=cause, points=points, default_point=default_point)
        self.losses = [*self.losses, loss][-LOSSES_MAX:]
        self.revision += 1
        self._aged_at = self._clock.monotonic()
        self._save_at_once()

    def expire(self) -> None:
        """Age the losses, and forget those older than `KEPT_S`."""
        elapsed_s = int(self._clock.monotonic() - self._aged_at)
        if elapsed_s < AGING_STEP_S or not self.losses:
            return
        self._aged_at += elapsed_s
        for loss in self.losses:
            loss.age_s += elapsed_s
        self.losses = [loss for loss in self.losses if loss.age_s < KEPT_S]
        if not self.losses:
            self._readers = {}
            self.revision += 1
        self._save_soon()

    def set_unchecked_ends(self, *, are_unchecked: bool) -> None:
        if are_unchecked != self.has_unchecked_ends:
            self.has_unchecked_ends = are_unchecked
            self._save_at_once()

    # -- readers ----------------------------------------------------------------------------------

    def find_point(self, reader: str, group: str, topic: str, queue_id: int) -> int:
        """Return the lowest point of the losses that this reader has not passed, or `NO_POINT`."""
        passed = self._readers.get(f"{topic}@{group} {reader}", {}).get(queue_id, 0)
        points = (loss.find_point(topic, queue_id) for loss in self.losses if loss.number > passed)
        return min(points, default=NO_POINT)

    def note_passed(self, reader: str, group: str, topic: str, queue_id: int) -> None:
        """Note that the reader has continued at a valid offset since the latest loss."""
        if self.find_point(reader, group, topic, queue_id) == NO_POINT:
            return
        queues = self._readers.setdefault(f"{topic}@{group} {reader}", {})
        queues[queue_id] = self.losses[-1].number
        if len(self._readers) > READERS_MAX:
            del self._readers[next(iter(self._readers))]
        self._save_soon()

    # -- pairs ------------------------------------------------------------------------------------

    def encode_for_slave(self) -> bytes:
        """Return what `adopt` takes. It is empty while there is no loss."""
        return self._encode() if self.losses else b""

    def adopt(self, content: bytes) -> None:
        """Replace all losses and readers by the master's. Raises `RemoteProtocolError`."""
        if not content:
            self.clear()
            return
        self._replace(_decode_losses(content))

    def clear(self) -> None:
        if self.losses:
            self._replace(SavedLosses())

    def _replace(self, saved: SavedLosses) -> None:
        # The master resends the table when a reader or an age changes, which is no new loss.
        if _without_ages(saved.losses) != _without_ages(self.losses):
            self.revision += 1
        self.losses = saved.losses
        self._readers = saved.readers
        self._aged_at = self._clock.monotonic()
        self._save_at_once()


def _without_ages(losses: list[LogLoss]) -> list[LogLoss]:
    return [msgspec.structs.replace(loss, age_s=0) for loss in losses]


def _decode_losses(data: bytes) -> SavedLosses:
    return snapshot.decode_or_raise(data, SavedLosses)
