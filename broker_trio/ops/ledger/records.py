"""Defines the records in a ledger's file, of programs that wrote messages or read them back.

`ledger check` and drills compare ledgers to prove that no acknowledged message was lost. A writer's
and a reader's records follow each other like this:

    WritingBegun ─ Attempt 1 ─ Attempt 2 ─ SendOutcome 2 ─ SendOutcome 1 ─ … ─ Ended
    Reading ─ FoundMessage ─ Damaged ─ QueueRead ─ FoundMessage ─ … ─ QueueRead ─ Ended

A record belongs to the last heading (`WritingBegun` or `Reading`) before it in its file; a file may
hold several. An attempt is recorded before its message is sent, its outcome after; an attempt
without an outcome is one of unknown outcome, and a heading without `Ended` is that of a killed
program.

Times are pairs: `t` in seconds, monotonic and comparable under one heading only, and `wall_ms`
since 1970, comparable as far as the hosts' clocks agree. A record in its file is a map with short
text keys; a reader ignores keys that it does not know. It refuses an unknown kind of record, and a
heading with a higher version than its own.
"""

from typing import Any, Final, Literal

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire import cbor

VERSION: Final = 1
TEXT_MAX: Final = 512  # characters of a cause: an error may quote a whole remark

How = Literal["ok", "fail", "unknown"]


class Base(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="k"):
    """A record. Members that have their default value are left out in the file."""


class WritingBegun(Base, frozen=True, kw_only=True, tag="writing"):
    """A writer begins. `writer` is in every message it sends, and unique to this run."""

    writer: str
    topic: str
    t: float
    wall_ms: int
    version: int = VERSION
    rate: float = 0.0  # messages a second; 0: as fast as the responses come
    tasks: int = 1
    attempts: int = 1  # how often the client itself may try to send one message
    resend: bool = False  # also after a try that may have been stored
    size: int = 0  # bytes of each body


class Attempt(Base, frozen=True, kw_only=True, tag="a"):
    """Message `n` (1, 2, …) is about to be sent. `wall_ms` is also its time of birth."""

    n: int
    t: float
    wall_ms: int


class SendOutcome(Base, frozen=True, kw_only=True, tag="o"):
    """How attempt `n` ended, and when. Broker, queue, offset and epoch are the receipt's.

    ok       acknowledged: it must not be lost
    fail     refused, or never sent: not stored
    unknown  no response, or stored less durably than configured: it may or may not be read back
    """

    n: int
    t: float
    wall_ms: int
    how: How
    broker: str = ""
    queue: int = -1
    offset: int = -1
    durability: str = ""  # as the receipt reports it, such as "replicated_disk"; "" if it does not
    epoch: int = 0  # of the master that stored it, which grows at each failover; 0 if unknown
    tries: int = 1  # how often the client sent it; 0: unknown
    cause: str = ""  # a word or two, by which errors are counted
    why: str = ""  # the error's text


class Ended(Base, frozen=True, kw_only=True, tag="end"):
    """A writer or reader came to its end; `why` is "done" or the cause."""

    t: float
    wall_ms: int
    why: str = "done"


class Reading(Base, frozen=True, kw_only=True, tag="reading"):
    """A reader begins to read every queue of the topic from its first message to its last."""

    reader: str
    topic: str
    t: float
    wall_ms: int
    version: int = VERSION


class FoundMessage(Base, frozen=True, kw_only=True, tag="f"):
    """One numbered message, undamaged, with its queue and offset."""

    broker: str
    queue: int
    offset: int
    writer: str
    n: int
    store_ms: int = 0


class Damaged(Base, frozen=True, kw_only=True, tag="x"):
    """A numbered message whose bytes differ from those that were sent."""

    broker: str
    queue: int
    offset: int
    why: str


class QueueRead(Base, frozen=True, kw_only=True, tag="q"):
    """A queue was read: offsets `low` ≤ offset < `high` existed when that began.

    `complete` False: not all of them could be read, for the reason in `why`.
    """

    broker: str
    queue: int
    low: int
    high: int
    found: int = 0
    foreign: int = 0  # messages that no ledger sent
    holes: int = 0  # offsets that the broker counts and has no message for
    complete: bool = True
    why: str = ""


Record = WritingBegun | Attempt | SendOutcome | Ended | Reading | FoundMessage | Damaged | QueueRead


def encode_record(record: Record) -> bytes:
    """The record as it is in a file, without its frame."""
    return cbor.dumps(msgspec.to_builtins(record))


def decode_record(data: bytes) -> Record:
    """Decode one record of a ledger.

    Raises RemoteProtocolError for bytes that are no record of this version.
    """
    value: Any = cbor.loads(data)
    try:
        record: Record = msgspec.convert(value, Record)
    except msgspec.ValidationError as problem:
        raise RemoteProtocolError(f"not a ledger record: {problem}") from None
    if isinstance(record, WritingBegun | Reading) and record.version > VERSION:
        raise RemoteProtocolError(
            f"a ledger of version {record.version}, this program reads up to {VERSION}"
        )
    return record
