"""Encodes the requests about pairs that replicas, nameservers and the command line exchange.

    26001 PAIR_CONFIRM  master ─▶ nameserver, member    ConfirmRequest ─▶ EpochRecordResponse
    26002 PAIR_RECORD   master ─▶ nameserver, replica   Telling        ─▶ EpochRecordResponse
    26003 PAIR_STATUS   anyone ─▶ anyone                Naming         ─▶ MemberStatus
    26004 PAIR_ORDER    commands ─▶ replica             Action         ─▶ MemberStatus, or an error
    26005 PAIR_ADOPT    commands ─▶ nameserver          Adoption       ─▶ MemberStatus

A *pair* is a master and its slave. An *epoch record* names its master and its in-sync replicas (the
*members*) for one *epoch*, a number that grows with each such change. PAIR_CONFIRM renews the
master's lease, PAIR_RECORD announces a new record, and PAIR_ORDER is a failover command.

Bodies are CBOR maps, whatever the encoding of the frame's header, since only our own servers send
them. A `malformed` epoch record raises `RemoteProtocolError`.
"""

from collections.abc import Iterator
from typing import Annotated, Final, Literal, TypeVar

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.pair import (
    SUSPEND_S_MAX,
    TEXT_CHARS_MAX,
    Epoch,
    EpochRecord,
    MemberStatus,
    ProbeReport,
    Risk,
    StoreId,
    Vitals,
    malformed,
)
from broker_trio.wire import cbor

REQUEST_BYTES_MAX: Final = 16 << 10
TABLE_BYTES_MAX: Final = 8 << 20  # a nameserver's whole table: 4 096 names
VALUES_MAX: Final = 200_000
NAME_CHARS_MAX: Final = 255

T = TypeVar("T", bound=msgspec.Struct)

Verb = Literal[
    "promote", "degrade", "restore", "pause", "resume", "handover", "force", "fence", "rejoin",
    "suspend",
]  # fmt: skip


ProbedAddress = Annotated[str, msgspec.Meta(max_length=TEXT_CHARS_MAX + len("[]:65535"))]


class ProbeRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Asks a nameserver to test whether it can connect to the client ports of both replicas."""

    address: ProbedAddress
    peer: ProbedAddress
    misses_slave: bool = False  # the master may soon have to degrade, and needs fresh probes
    is_backlogged: bool = False  # its kernel may drop handshakes, because it accepts too slowly


class ConfirmRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Asks for a lease, which the receiver grants if it holds exactly this epoch."""

    broker_name: str
    epoch: Epoch
    vitals: Vitals = Vitals()  # a master without automatic failover counts as sound while it asks
    probe: ProbeRequest | None = None


class Telling(msgspec.Struct, frozen=True, kw_only=True):
    """Announces an epoch record that the sender made."""

    broker_name: str
    record: EpochRecord


class EpochRecordResponse(msgspec.Struct, frozen=True, kw_only=True):
    """Accepts or refuses an epoch, with the reason and the responder's own epoch record.

    A replica adds its `store_id`.
    """

    yes: bool
    why: str = ""
    record: EpochRecord | None = None
    store_id: StoreId = ""
    probes: ProbeReport | None = None  # from a nameserver that confirms


class Naming(msgspec.Struct, frozen=True, kw_only=True):
    """Asks for the status of a broker name. With `table` a nameserver sends all its records."""

    broker_name: str
    table: bool = False


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """Holds all epoch records of a nameserver."""

    forgot: bool  # the nameserver has lost its records
    records: dict[str, EpochRecord] = {}


class PairAction(msgspec.Struct, frozen=True, kw_only=True):
    """Tells a replica to do one step of a failover command, which `verb` names.

    `restore` counts a slave as in sync again, `handover` is a switchover, and `suspend` pauses
    automatic failover. `above` is the highest epoch counter that the command has seen.

    For a switchover, `end` is where the paused master's log ends. For a forced epoch record,
    `unleased` means that the operator declared the other host off, so no lease is needed.
    """

    broker_name: str
    verb: Verb
    above: int = 0
    follower: StoreId = ""
    end: int = 0
    risk: Risk | None = None
    unleased: bool = False
    automatic: bool = False  # the master itself asks for this switchover
    for_space: bool = False  # it asks because of its disk, and not because it stops
    for_ms: Annotated[int, msgspec.Meta(ge=0, le=SUSPEND_S_MAX * 1_000)] = 0  # of "suspend"


class Adoption(msgspec.Struct, frozen=True, kw_only=True):
    """Gives the known epoch records to a nameserver that lost its file."""

    records: dict[str, EpochRecord]


def encode(value: msgspec.Struct) -> bytes:
    """Encode the body of a request or a response."""
    return cbor.dumps(msgspec.to_builtins(value))


def decode(data: bytes, kind: type[T], *, bytes_max: int = REQUEST_BYTES_MAX) -> T:
    """Decode a body. Raises `RemoteProtocolError`, also if it is too large or has a bad record."""
    if len(data) > bytes_max:
        raise RemoteProtocolError(f"a body of {len(data)} bytes, limit {bytes_max}")
    try:
        value = msgspec.convert(cbor.loads(data, VALUES_MAX), kind)
    except msgspec.ValidationError as error:
        raise RemoteProtocolError(f"{kind.__name__}: {error}") from error
    for name in names_of(value):
        if not 1 <= len(name) <= NAME_CHARS_MAX or not name.isprintable():
            raise RemoteProtocolError(f"{kind.__name__}: {name[:40]!r} is no broker name")
    for record in epoch_records_of(value):
        if problem := malformed(record):
            raise RemoteProtocolError(f"{kind.__name__}: a record is malformed: {problem}")
    return value


def names_of(value: msgspec.Struct) -> Iterator[str]:
    """Yield the broker names in a body."""
    if isinstance(value, ConfirmRequest | Telling | PairAction):
        yield value.broker_name
    if isinstance(value, Table | Adoption):
        yield from value.records


def epoch_records_of(value: msgspec.Struct) -> Iterator[EpochRecord]:
    """Yield the epoch records in a body, except the empty record of a new store."""
    if isinstance(value, Telling):
        yield value.record
    if isinstance(value, Table | Adoption):
        yield from value.records.values()
    if isinstance(value, EpochRecordResponse | MemberStatus) and value.record is not None:
        yield value.record
