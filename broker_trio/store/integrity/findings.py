"""Records what was found damaged, and the scrubber's progress, in `broker_trio/integrity.cbor`.

`broker-trio verify` shows the findings.

The damaged bytes themselves go to `damaged/`, where the oldest make room for new ones.
"""

from collections.abc import Callable
from typing import Final, final

import msgspec
import structlog
from msgspec.structs import replace

from broker_trio.model.errors import NO_SPACE, StoreFailed
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot
from broker_trio.wire.headers.base import I64
from broker_trio.wire.integrity import DamageFinding, PassProgress

INTEGRITY_PATH: Final = "broker_trio/integrity.cbor"
DAMAGED_DIRECTORY: Final = "damaged"
KEPT_BYTES_MAX: Final = 64 << 20
KEPT_FILES_MAX: Final = 256
FINDINGS_MAX: Final = 50  # Losses and repairs each have this limit, so neither displaces the other.
# A finding lists lost messages as runs of consecutive offsets. The saved one is cut to this number
# of runs, but `_add_loss` writes all of them to the logging output.
RUNS_LISTED_MAX: Final = 200
JOINED_WITHIN_BYTES: Final = 4_096
JOINED_WITHIN_MS: Final = 60_000

log = structlog.get_logger()


class IntegrityState(msgspec.Struct, kw_only=True):
    """The file's content. Times are by the wall clock, and offsets are those of the commit log."""

    since_ms: I64 = 0  # when this state was created
    verified_ms: I64 = 0  # the end of the last full pass that left no damage
    scheduled_from_ms: I64 = 0  # The next pass is due one interval later.
    is_pass_due: bool = False  # An extra pass is needed, to find known damage again.
    running: PassProgress | None = None  # the pass that is under way
    scrubbed_to: I64 = 0  # The running pass resumes at this segment.
    last: PassProgress | None = None  # the last pass that ended
    repaired_count: I64 = 0  # all repairs so far
    repaired_ms: I64 = 0  # the time of the last one
    lost_count: I64 = 0  # all lost messages so far; a loss of unknown messages counts as one
    lost_ms: I64 = 0  # the time of the last loss
    # The tables and state files that have existed, such as config/topics.json. A start that misses
    # one of them knows that it was deleted.
    small_files: list[str] = []
    # The store id (the random name of this data directory), and the replica id under which it was
    # first used. If the other replica starts with a copy of the directory, this reveals it.
    first_owner: tuple[str, I64] = ("", 0)
    repairs: list[DamageFinding] = []
    losses: list[DamageFinding] = []
    # Ranges that were given up while the other replica could not be asked. It is asked later.
    unasked: list[tuple[I64, I64]] = []
    # A segment is named by its first offset, its *base offset*. This one was fetched from the other
    # replica, and its records may not be in the consume queues and indexes yet. -1: none.
    backfilled_base: I64 = -1
    deleted_bases: list[I64] = []  # Holes stand in for the deleted files of these segments.
    # No undelivered delayed message, timer or open transaction lies before this offset.
    pending_from: I64 = 0
    freed_to: I64 = 0  # An operator has asked to delete the segments before this offset.


@final
class Findings:
    """The findings of one store. Whoever repairs or gives up anything calls `note`."""

    def __init__(self, disk: Disk, clock: Clock) -> None:
        self._disk = disk
        self._clock = clock
        self.state = IntegrityState()
        self._saved = b""
        self.on_finding: list[Callable[[DamageFinding], None]] = []

    def load(self) -> None:
        now_ms = self._clock.wall_ms()
        loaded = snapshot.load(self._disk, INTEGRITY_PATH, IntegrityState)
        if loaded is None:
            self.state = IntegrityState(since_ms=now_ms, scheduled_from_ms=now_ms)
        else:
            self.state = loaded
            self._saved = msgspec.msgpack.encode(loaded)

    async def save(self) -> bool:
        """Write the state if it has changed; False on a full disk. Raises `StoreFailed`."""
        fingerprint = msgspec.msgpack.encode(self.state)
        if fingerprint == self._saved:
            return True
        try:
            await snapshot.save(self._disk, INTEGRITY_PATH, self.state)
        except OSError as error:
            if error.errno in NO_SPACE:
                return False
            raise StoreFailed(f"{self._disk.root}/{INTEGRITY_PATH}: {error}") from error
        self._saved = fingerprint
        return True

    def note(self, finding: DamageFinding) -> None:
        """Count, list and log a repair or a loss. service.py calls `save` every few seconds."""
        finding = replace(finding, time_ms=self._clock.wall_ms())
        is_new = self._add_loss(finding) if finding.outcome == "lost" else self._add_repair(finding)
        if is_new:
            for listener in self.on_finding:
                listener(finding)

    def _add_repair(self, finding: DamageFinding) -> bool:
        """List a repair. Return False if it only continues the last one, which is then extended."""
        state = self.state
        state.repaired_ms = finding.time_ms
        last = state.repairs[-1] if state.repairs else None
        if last is not None and _continues(last, finding):
            size = finding.position + finding.size - last.position
            state.repairs[-1] = replace(last, size=size, time_ms=finding.time_ms)
            return False
        state.repaired_count += 1
        state.repairs = [*state.repairs, finding][-FINDINGS_MAX:]
        log.warning(
            "integrity.repaired",
            outcome=finding.outcome,
            path=finding.path,
            position=finding.position,
            problem=finding.problem,
        )
        return True

    def _add_loss(self, finding: DamageFinding) -> bool:
        """List and log a loss. Return False if it is already listed.

        That happens after a crash between reporting a loss and writing its placeholders.
        """
        state = self.state
        if any(_includes(known, finding) for known in state.losses):
            return False
        log.error(
            "integrity.lost",
            path=finding.path,
            position=finding.position,
            bytes=finding.size,
            messages=finding.message_count,
            unnamed_bytes=finding.unnamed_bytes,  # lost bytes whose messages are not known
            problem=finding.problem,
            other_copy=finding.obstacle,  # why the other replica could not supply the bytes
        )
        for run in finding.messages:
            log.error("integrity.lost_messages", **msgspec.structs.asdict(run))
        state.lost_ms = finding.time_ms
        state.lost_count += max(1, finding.message_count + bool(finding.unnamed_bytes))
        listed = replace(finding, messages=finding.messages[:RUNS_LISTED_MAX])
        state.losses = [*state.losses, listed][-FINDINGS_MAX:]
        return True

    def keep(self, path: str, position: int, data: bytes) -> None:
        """Save damaged bytes of this file for inspection. A repair goes on if that fails."""
        if not data.strip(b"\0") or len(data) > KEPT_BYTES_MAX:
            return
        source = path.replace("/", "_")[-150:]
        kept_path = f"{DAMAGED_DIRECTORY}/{self._clock.wall_ms():013d}-{source}-at-{position}"
        try:
            self._make_room(len(data))
            file = self._disk.open(kept_path, create=True)
            try:
                file.write_at(0, data)
            finally:
                file.close()
        except OSError as error:
            log.warning("integrity.not_kept", path=kept_path, problem=error.strerror)

    def _make_room(self, size: int) -> None:
        """Delete the oldest saved files, so that a new one of `size` bytes fits the limits."""
        names = self._disk.list(DAMAGED_DIRECTORY)  # They begin with a time, so the newest is last.
        # The new file counts as the first.
        for count, name in enumerate(reversed(names), 2):
            path = f"{DAMAGED_DIRECTORY}/{name}"
            size += self._disk.stat(path).size
            if size > KEPT_BYTES_MAX or count > KEPT_FILES_MAX:
                self._disk.unlink(path)


def _continues(last: DamageFinding, finding: DamageFinding) -> bool:
    return (
        (last.path, last.outcome, last.problem) == (finding.path, finding.outcome, finding.problem)
        and last.position < finding.position <= last.position + last.size + JOINED_WITHIN_BYTES
        and finding.time_ms - last.time_ms < JOINED_WITHIN_MS
    )


def _includes(known: DamageFinding, finding: DamageFinding) -> bool:
    end = finding.position + finding.size
    return (
        known.path == finding.path
        and known.position <= finding.position < end <= known.position + known.size
    )
