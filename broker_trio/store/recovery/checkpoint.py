"""Reads and writes Apache's files `checkpoint` (what was on disk) and `abort` (not closed yet).

`checkpoint`, 4096 bytes, big-endian:

    0  i64 physicMsgTimestamp    store time of the newest record whose bytes are on disk
    8  i64 logicsMsgTimestamp    the same for consume queues
    16 i64 indexMsgTimestamp     the same for the index
    24 i64 masterFlushedOffset   0 here: pairs of ours keep epochs in files of their own
    32 i64 confirmPhyOffset      0 here, for the same reason
    40 … zeros
    4068   the three timestamps again, and their CRC-32

Apache's broker changes the timestamps in place, and leaves the copy at the end. It never changes
just one bit of them, so such a difference is damage, and the copy is right.

`abort` exists while the store is open: a start that finds it follows an unclean stop.

This broker recovers by offsets (`watermarks.py`) and writes the checkpoint for Apache's broker.
After an unclean stop that one scans the log from three seconds before the smaller of the first two
timestamps, and deletes each index file that ends after the third. So no timestamp may be ahead of
the disk: each is set from what an fsync covered. The second is never ahead of the third, or some
keys would be neither in an index file nor in the scanned part of the log.

Opening a store that Apache's broker wrote, this one goes back a minute more for consume queues:
Apache's sets logicsMsgTimestamp when it *appends* units, and fsyncs a quiet queue only every 60 s.
"""

import struct
from contextlib import closing, suppress
from typing import Final, NamedTuple
from zlib import crc32

from broker_trio.model.errors import NO_SPACE
from broker_trio.runtime.seams import Disk
from broker_trio.store.snapshot import count_different_bits, read_or_empty

CHECKPOINT_PATH: Final = "checkpoint"
ABORT_PATH: Final = "abort"
# A clean stop renames `abort` to this, to keep its inode: a full disk may have no other.
SPARE_ABORT_PATH: Final = "abort.spare"
CHECKPOINT_BYTES: Final = 4096
APACHE_MARGIN_MS: Final = 3_000 + 60_000
"""Apache's own margin, and the longest time for which it does not fsync a consume queue."""

_FIELDS: Final = struct.Struct(">5q")
_TIMES_BYTES: Final = 24
_COPY: Final = struct.Struct(f">{_TIMES_BYTES}sI")
_COPY_AT: Final = CHECKPOINT_BYTES - _COPY.size


class Checkpoint(NamedTuple):
    """Store timestamps in milliseconds; 0 for unknown."""

    log_ms: int = 0
    queues_ms: int = 0
    index_ms: int = 0
    master_flushed_offset: int = 0
    confirm_offset: int = 0

    @property
    def scan_from_ms(self) -> int:
        """Every record stored at or before this time was on disk, in all files."""
        return min(self.log_ms, self.queues_ms) - APACHE_MARGIN_MS


def encode_checkpoint(checkpoint: Checkpoint) -> bytes:
    """The file's 4096 bytes."""
    fields = _FIELDS.pack(*checkpoint)
    times = fields[:_TIMES_BYTES]
    return fields.ljust(_COPY_AT, b"\0") + _COPY.pack(times, crc32(times))


def correct_flipped_bit(data: bytes) -> bytes:
    """Return the file's content, with the timestamps of its copy if one bit of them is flipped."""
    if len(data) != CHECKPOINT_BYTES:
        return data
    times, checksum = _COPY.unpack_from(data, _COPY_AT)
    if crc32(times) == checksum and count_different_bits(times, data[:_TIMES_BYTES]) == 1:
        return bytes(times) + data[_TIMES_BYTES:]
    return data


def load_checkpoint(disk: Disk) -> Checkpoint | None:
    """The checkpoint; None if the file is missing or invalid."""
    if not disk.exists(CHECKPOINT_PATH):
        return None
    return decode_checkpoint(read_or_empty(disk, CHECKPOINT_PATH))


def decode_checkpoint(data: bytes) -> Checkpoint | None:
    """The checkpoint; None for invalid bytes."""
    if len(data) < _FIELDS.size:
        return None
    checkpoint = Checkpoint(*_FIELDS.unpack_from(correct_flipped_bit(data)))
    return checkpoint if min(checkpoint) >= 0 else None


async def save_checkpoint(disk: Disk, checkpoint: Checkpoint) -> None:
    """Replace the checkpoint file durably. Raises `OSError`."""
    await disk.replace(CHECKPOINT_PATH, encode_checkpoint(checkpoint))


def stopped_cleanly(disk: Disk) -> bool:
    """Whether the store was closed at its last stop."""
    return not disk.exists(ABORT_PATH)


async def mark_open(disk: Disk, process_id: int) -> None:
    """Create `abort`: until `mark_closed` a stop is unclean. Raises `OSError`.

    On a full disk the file stays empty, without the process id: a name needs no space.
    """
    try:
        await disk.replace(ABORT_PATH, str(process_id).encode())
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        if disk.exists(SPARE_ABORT_PATH):
            disk.rename(SPARE_ABORT_PATH, ABORT_PATH)
        with closing(disk.open(ABORT_PATH, create=True)) as file:
            file.truncate(0)
        await disk.sync_directory("")


async def mark_closed(disk: Disk) -> None:
    """Remove `abort`, when everything is on disk. Raises `OSError`."""
    with suppress(FileNotFoundError):
        disk.rename(ABORT_PATH, SPARE_ABORT_PATH)
    await disk.sync_directory("")
