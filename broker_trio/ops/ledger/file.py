"""Writes a ledger's records to a file as they happen, and reads them back.

`ledger write`, `ledger read` and drills append to a `LedgerFile`. `load_paths` later collects the
records of several files for judging, as `Evidence`. A record becomes durable in two stages:

    add(record)    writes to the page cache at once, so the record survives a kill -9
    keep_flushed   calls fdatasync once a second, so a power cut loses at most that second

The file is only ever appended to, with one exception: a half-written record of a killed writer is
cut off before the next writer appends.

`Frames` splits a file into its checksummed records. Afterwards `good` is the length of the valid
ones, and `rest` the number of bytes behind them. These are `torn` if a kill or a power cut explains
them; otherwise the file is damaged.
"""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, final

import trio

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.ops.errors import Failure
from broker_trio.ops.ledger.evidence import Evidence
from broker_trio.ops.ledger.records import Record, decode_record, encode_record
from broker_trio.ops.ledger.sequence import Frames, framed
from broker_trio.runtime.disk import RealDisk
from broker_trio.runtime.seams import Disk, File

READ_BYTES: Final = 1 << 20
FLUSH_S: Final = 1.0


class LedgerDamaged(RemoteProtocolError):
    """The file is no ledger, or was changed, so that nothing can be appended."""


@final
class LedgerFile:
    """A ledger open for appending. If `add` raises `OSError`, do not do what it was to record."""

    def __init__(self, disk: Disk, name: str) -> None:
        """Open a ledger's file for appending.

        Raises LedgerDamaged where the file is no ledger; use `open_ledger`.
        """
        self._file = disk.open(name, create=True)
        frames = Frames()
        for _ in _pieces(self._file, frames):
            pass
        if frames.problem and not frames.torn:
            self._file.close()
            raise LedgerDamaged(f"{disk.root}/{name}: {frames.problem}; write to another file")
        if frames.rest:
            self._file.truncate(frames.good)
        self._end = frames.good
        self._flushed = self._end
        self.records = 0

    def add(self, record: Record) -> None:
        """Append a record. Once this returns, the record survives a kill of this process."""
        data = framed(encode_record(record))
        self._file.write_at(self._end, data)
        self._end += len(data)
        self.records += 1

    async def flush(self) -> None:
        """Make all records survive a power cut. Raises `OSError`."""
        end = self._end
        if end != self._flushed:
            await self._file.flush()
            self._flushed = end

    async def keep_flushed(self) -> None:
        """Flush once a second until cancelled."""
        while True:
            await trio.sleep(FLUSH_S)
            await self.flush()

    def close(self) -> None:
        self._file.close()


async def open_ledger(disk: Disk, name: str) -> LedgerFile:
    """Open a ledger for appending, its name durable. Raises `OSError` and LedgerDamaged."""
    file = LedgerFile(disk, name)
    await disk.sync_directory("")
    return file


async def open_path(path: Path) -> LedgerFile:
    """The ledger at this path, created where there is none. Raises `Failure`."""
    try:
        return await open_ledger(RealDisk(str(path.parent), nowait=False), path.name)
    except LedgerDamaged as error:
        raise Failure(str(error)) from error
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}") from error


def load_paths(paths: Iterable[Path]) -> Evidence:
    """The records of all these ledgers. Raises `Failure` for another file."""
    evidence = Evidence()
    for path in paths:
        try:
            load(RealDisk(str(path.parent), nowait=False), path.name, evidence)
        except RemoteProtocolError as error:
            raise Failure(f"{path}: {error}") from error
        except OSError as error:
            raise Failure(f"{path}: {error.strerror}") from error
    return evidence


def load(disk: Disk, name: str, evidence: Evidence) -> int:
    """Add a file's records to the evidence, blocking; returns their number.

    The evidence also gets the bytes left over at the file's end. Raises `FileNotFoundError`, and
    RemoteProtocolError for a file that does not begin with a record.
    """
    file = disk.open(name)
    evidence.begin_file(name)
    frames = Frames()
    count = 0
    problem = ""
    try:
        for data in _pieces(file, frames):
            evidence.add(decode_record(data))
            count += 1
    except RemoteProtocolError as error:
        problem = str(error)
    finally:
        file.close()
    if not count and (problem or frames.problem):
        raise LedgerDamaged(f"{name} is not a ledger: {problem or frames.problem}")
    # A `problem` is a record that cannot be decoded, or a damaged frame. Either keeps the verdict
    # from being a pass. A torn end is none, because a killed writer leaves one.
    if not problem and frames.rest and not frames.torn:
        problem = frames.problem
    evidence.end_file(torn_bytes=frames.rest, problem=problem)
    return count


def _pieces(file: File, frames: Frames) -> Iterator[bytes]:
    """Every complete record of the file, read in pieces."""
    at = 0
    while data := file.read_at_blocking(at, READ_BYTES):
        at += len(data)
        yield from frames.records(data)
