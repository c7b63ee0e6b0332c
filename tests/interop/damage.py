"""Damages the commit log of a real store or backup, at a message that is found by its body."""

import os
from pathlib import Path
from typing import Final

BORN_TIME: Final = (
    -42
)  # From the body, in a record with IPv4 hosts. No check of a record covers it.
SEARCHED_BYTES: Final = 64 << 20


def flip_bit(directory: Path, body: bytes, shift: int = 0) -> None:
    """Flip a bit `shift` bytes from the start of the body."""
    for path in sorted(directory.glob("*log/*")):
        with path.open("r+b", buffering=0) as file:
            base = 0
            while data := os.pread(file.fileno(), SEARCHED_BYTES + len(body), base):
                if body in data:
                    position = base + data.index(body) + shift
                    (byte,) = os.pread(file.fileno(), 1, position)
                    os.pwrite(file.fileno(), bytes([byte ^ 1]), position)
                    os.fsync(file.fileno())
                    return
                base += SEARCHED_BYTES
    raise AssertionError(f"{directory} has no {body!r}")
