"""Frames the records in the files of `ledger`, as a CBOR sequence that may be cut off anywhere.

`broker-trio ledger` logs each test message that it sends or reads back, and may be killed at any
time. file.py writes each record with `framed`, and reads a file with `Frames`. Here are two items,
in hex, with a short and a long record:

    82 1a <crc32: 4> 58 <length> <record> │ 82 1a <crc32: 4> 59 <length: 2> <record> │ …
    [      checksum,       'record'       ]

Each item of the sequence is an array of two: the CRC-32 of a byte string, and the byte string, the
record's own CBOR. So any CBOR reader can read the file, and ours need not trust it: a *torn frame*
was left incomplete at the end by a kill or a power cut, and a *damaged frame* was changed later.
The bytes after a damaged frame are not searched for further records: they might lie inside of
others.
"""

from collections.abc import Iterator
from typing import Final, final
from zlib import crc32

from broker_trio.runtime.seams import Buffer

RECORD_BYTES_MAX: Final = 65_535
CRC_HEAD: Final = b"\x82\x1a"
HEAD_BYTES_MAX: Final = 9


def framed(record: bytes) -> bytes:
    """One item of the sequence."""
    size = len(record)
    assert 0 < size <= RECORD_BYTES_MAX, f"a record of {size} bytes, limit {RECORD_BYTES_MAX}"
    length = b"\x58%c" % size if size < 256 else b"\x59" + size.to_bytes(2, "big")
    return CRC_HEAD + crc32(record).to_bytes(4, "big") + length + record


@final
class Frames:
    """Takes a file's bytes in pieces of any size, and returns its records.

    After the last piece `rest` is the number of bytes at the end that are no complete record, and
    `problem` says why (empty: they end too early, or there are none).
    """

    def __init__(self) -> None:
        self._buffer = bytearray()
        self.good = 0  # bytes of complete records, from the start of the file
        self.problem = ""

    @property
    def rest(self) -> int:
        return len(self._buffer)

    @property
    def torn(self) -> bool:
        """Whether the end is that of a killed writer: too short, or zeros never written."""
        return bool(self._buffer) and (not self.problem or not any(self._buffer))

    def records(self, data: Buffer) -> Iterator[bytes]:
        """Take a piece, and return every record that is complete now."""
        self._buffer += data
        at = 0
        try:
            while not self.problem:
                found = self._find_next_record(at)
                if found is None:
                    break
                begin, end = found
                record = bytes(self._buffer[begin:end])
                self.good += end - at
                at = end
                yield record
        finally:
            del self._buffer[:at]

    def _find_next_record(self, at: int) -> tuple[int, int] | None:
        """Return the begin and end of the record in the frame at `at`, or None.

        With None, `problem` is set if the frame is damaged, and stays empty if more bytes may
        complete it. The frame's byte 6 says whether its length has one byte (0x58) or two (0x59).
        """
        head = bytes(self._buffer[at : at + HEAD_BYTES_MAX])
        if not CRC_HEAD.startswith(head[:2]):
            self.problem = f"no record begins at byte {self.good}"
            return None
        if len(head) < 8:
            return None
        if head[6] == 0x58:
            begin = at + 8
            size = head[7]
        elif head[6] == 0x59:
            if len(head) < HEAD_BYTES_MAX:
                return None
            begin = at + 9
            size = int.from_bytes(head[7:9], "big")
        else:
            self.problem = f"the record at byte {self.good} has no length"
            return None
        end = begin + size
        if len(self._buffer) < end:
            return None
        if crc32(memoryview(self._buffer)[begin:end]) != int.from_bytes(head[2:6], "big"):
            self.problem = f"the record at byte {self.good} does not match its checksum"
            return None
        return begin, end
