"""Remembers the messages of a run, and the bytes of their records before any damage.

The simulated scenarios that damage brokers' files use this as the reference: to aim a damage at a
record of the commit log, to know which messages it hit, and to check the repairs.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Literal, final

from broker_trio.client.produce.message import Message
from broker_trio.client.produce.receipt import Receipt
from broker_trio.model.hosts import decode_message_id
from broker_trio.runtime.seams import Entropy
from broker_trio.sim.disk import SimDisk
from broker_trio.wire.records.record import RecordInfo, check_record, stored_properties
from tests.simulator.cluster.damage import LOG_FILES, FileDamage
from tests.simulator.scenarios.mixed.cluster import STORE
from tests.simulator.scenarios.mixed.steps import TAGS

SEGMENT_BYTES: Final = STORE.commit_log_segment_bytes
HEADER_BYTES: Final = 88  # of a record, up to its body
BODY_BYTES: Final = (100, 1_700)
MESSAGES_A_KEY: Final = 16  # so that few queries find all

RecordPart = Literal["header", "body", "properties"]


def locate_offset(offset: int) -> tuple[str, int]:
    """Return the segment's path and the position in it, for an offset of the commit log."""
    position = offset % SEGMENT_BYTES
    return f"{LOG_FILES}{offset - position:020d}", position


def parse_base(path: str) -> int:
    """Return the offset at which a segment begins."""
    return int(path.removeprefix(LOG_FILES))


def find_offsets(damage: FileDamage) -> range:
    """Return the offsets of the commit log that a damage to a segment destroys."""
    base = parse_base(damage.path)
    positions = damage.find_range(SEGMENT_BYTES)
    return range(base + positions.start, base + positions.stop)


@dataclass(slots=True)
class AckedRecord:
    """An acknowledged message. `data` is empty until its record was seen in a file."""

    number: int  # counts the acknowledged messages from 0
    message: Message
    receipt: Receipt
    offset: int  # in the commit log
    data: bytes = b""

    def __str__(self) -> str:
        path, position = locate_offset(self.offset)
        queue = f"queue {self.receipt.queue_id}, offset {self.receipt.queue_offset}"
        return f"message {self.number} ({queue}; {path} at {position})"

    @property
    def end(self) -> int:
        return self.offset + len(self.data)

    def find_part(self, part: RecordPart) -> range:
        """Return the offsets of a part in the commit log. The topic counts as part of the body."""
        body_from = self.offset + HEADER_BYTES
        properties_from = self.end - len(stored_properties(self.data))
        parts = {
            "header": range(self.offset, body_from),
            "body": range(body_from, properties_from),
            "properties": range(properties_from, self.end),
        }
        return parts[part]


@final
class WrittenLog:
    """All that was sent. Retention may delete the commit log below the offset `expired_to`."""

    def __init__(self, rng: Entropy) -> None:
        self._rng = rng
        self.attempts: dict[bytes, Message] = {}  # by body, acknowledged or not
        self.records: list[AckedRecord] = []
        self.expired_to = 0

    def make_message(self) -> Message:
        key = f"key-{len(self.attempts) // MESSAGES_A_KEY}"
        body = self._rng.randbytes(self._rng.randint(*BODY_BYTES))
        properties = {"customer": self._rng.randbytes(8).hex()}
        message = Message(body, tag=self._rng.choice(TAGS), keys=(key,), properties=properties)
        self.attempts[body] = message
        return message

    def acknowledge(self, message: Message, receipt: Receipt) -> None:
        _, offset = decode_message_id(receipt.offset_message_id)
        self.records.append(AckedRecord(len(self.records), message, receipt, offset))

    def capture_records(self, disks: Iterable[SimDisk]) -> None:
        """Copy the new records from the first disk that has them: one may lack the segment."""
        for disk in disks:
            for record in self.records:
                if not record.data:
                    record.data = _read_record(disk, record)

    def list_unexpired(self) -> list[AckedRecord]:
        return [record for record in self.records if record.offset >= self.expired_to]

    def find_overlapping(self, offsets: range) -> list[AckedRecord]:
        return [
            record
            for record in self.records
            if record.offset < offsets.stop and offsets.start < record.end
        ]

    def aim_at_record(self, damage: FileDamage) -> FileDamage:
        """Move a damage to a random part of its record, so that small parts are hit as often."""
        records = self.find_overlapping(find_offsets(damage))
        if not records:
            return damage
        part: RecordPart = self._rng.choice(("header", "body", "properties"))
        _, position = locate_offset(self._rng.choice(records[0].find_part(part)))
        return damage._replace(position=position)

    def share_record(self, one: FileDamage, other: FileDamage) -> bool:
        """Whether two damages to the log may touch the same record, acknowledged or not."""
        first, second = sorted(map(find_offsets, (one, other)), key=lambda offsets: offsets.start)
        return not any(first.stop <= record.offset <= second.start for record in self.records)


def _read_record(disk: SimDisk, record: AckedRecord) -> bytes:
    """Return a message's stored record, or no bytes if this disk has no good copy."""
    path, position = locate_offset(record.offset)
    data = disk.peek(path, position, STORE.message_size_max)
    found = check_record(data, 0, record.offset)
    if not isinstance(found, RecordInfo) or b"\0" in found.properties:
        return b""
    body = record.message.body
    assert isinstance(body, bytes)
    is_same_message = data[HEADER_BYTES : HEADER_BYTES + len(body)] == body
    return data[: found.size] if is_same_message else b""
