"""Flips one bit in a message of the drill's own topic, and flips it back unless it was repaired.

    python -m broker_trio.ops.drill.corruption NOTE STORE POSITION    flips it
    python -m broker_trio.ops.drill.corruption NOTE                   reverts that

This is the fault of the drill `corrupt_disk`, which proves that a master repairs a damaged message
from its slave. On real hosts playbooks/drills/files/fault.sh runs the commands above; for a local
cluster, run/local_cluster.py calls the functions. STORE is a broker's data directory, and POSITION
the message's offset in the commit log. The file NOTE records which bit is flipped. It is durable
before the bit changes, so a revert works after a reboot too.
"""

import os  # noqa: TID251 - it changes a store behind its broker's back
import sys
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from broker_trio.ops.drill.catalogue import TOPIC
from broker_trio.ops.errors import Failure
from broker_trio.wire.records.record import RecordInfo, check_record

RECORD_BYTES_MAX: Final = 64 << 10  # The ledger's messages are far smaller.
LENGTH_BYTES: Final = 3  # The lengths of the topic and of the properties follow the body.


class FlippedBit(msgspec.Struct, frozen=True):
    """The damage that a drill has done to a record.

    `damaged` is the whole record after the flip, and `index` the changed byte in it.
    """

    path: str
    position: int
    damaged: bytes
    index: int


def corrupt_message(note: Path, store: Path, position: int) -> None:
    """Damage the body of the record at this offset. Raises `Failure` unless it is the drill's."""
    segments = [
        path for path in store.glob("commitlog/" + "[0-9]" * 20) if int(path.name) <= position
    ]
    if not segments:
        raise Failure(f"{store} has no commit log at offset {position}, so nothing was damaged")
    path = max(segments)
    inside = position - int(path.name)
    with path.open("r+b", buffering=0) as file:
        data = os.pread(file.fileno(), RECORD_BYTES_MAX, inside)
        record = check_record(data, 0, position)
        if not isinstance(record, RecordInfo) or record.topic != TOPIC:
            raise Failure(
                f"{store} has no message of {TOPIC} at {position}, so nothing was damaged"
            )
        index = record.size - len(record.properties) - len(TOPIC) - LENGTH_BYTES - 1
        damaged = bytearray(data[: record.size])
        damaged[index] ^= 1
        _save_note(note, FlippedBit(str(path), inside, bytes(damaged), index))
        _write_durably(file, inside + index, bytes([damaged[index]]))


def revert_corruption(note: Path) -> None:
    """Flip the bit back, unless the record has been repaired or truncated since."""
    if not note.exists():
        return
    flipped = msgspec.json.decode(note.read_bytes(), type=FlippedBit)
    path = Path(flipped.path)
    if path.exists():
        with path.open("r+b", buffering=0) as file:
            if os.pread(file.fileno(), len(flipped.damaged), flipped.position) == flipped.damaged:
                _write_durably(
                    file,
                    flipped.position + flipped.index,
                    bytes([flipped.damaged[flipped.index] ^ 1]),
                )
    note.unlink()


def _save_note(note: Path, flipped: FlippedBit) -> None:
    unfinished = note.with_suffix(".new")
    with unfinished.open("wb") as file:
        _write_durably(file, 0, msgspec.json.encode(flipped))
    unfinished.replace(note)
    directory = os.open(note.parent, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def _write_durably(file: BinaryIO, position: int, data: bytes) -> None:
    os.pwrite(file.fileno(), data, position)
    os.fsync(file.fileno())


def main(note: str, store: str = "", position: str = "") -> None:
    try:
        if store:
            corrupt_message(Path(note), Path(store), int(position))
        else:
            revert_corruption(Path(note))
    except Failure as error:
        sys.exit(error.message)


if __name__ == "__main__":
    main(*sys.argv[1:])
