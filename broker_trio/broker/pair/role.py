"""`PairRole` is the interface through which sends and streams use the replica's state machine.

`PairReplica` in replica.py implements the interface. Its callers use these parts:

    send, flush release ──▶ may_write, min_copies, counted ──┐
    stream to slaves    ──▶ record, epochs, refuse_attach ───┤  PairRole: the replica machine
    stream from a master ─▶ take, entered, note_fsynced … ───┘

The machine decides about epochs and epoch records by docs/internals/failover-rules.md, and
saves them. The streams copy bytes and report their progress. They carry a record as opaque bytes.

An `async` method returns when its change is on disk. Nothing that depends on it may be sent before.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from broker_trio.model.errors import Refused
from broker_trio.model.pair import Epoch, EpochStart, StoreId


class Claim(NamedTuple):
    """Holds what a slave states about its store when it attaches."""

    store_id: StoreId
    established: Epoch
    promised: Epoch
    written_end: int
    fsynced_end: int


class PairRole(Protocol):
    """Represents a replica in its pair. Methods that are not `async` are atomic."""

    @property
    def store_id(self) -> StoreId: ...

    @property
    def leads(self) -> bool:
        """Return whether it made the newest record, even a proposed one: slaves may attach."""
        ...

    @property
    def is_master(self) -> bool:
        """Return whether it is master by a saved, established record, with or without a lease."""
        ...

    @property
    def epoch(self) -> Epoch:
        """Return the promised epoch, in which this replica writes or follows."""
        ...

    @property
    def established(self) -> Epoch: ...

    @property
    def members(self) -> tuple[StoreId, ...]:
        """Return the members of the established record."""
        ...

    @property
    def peer(self) -> str:
        """Return the client address of a master's slave, or of another replica's master."""
        ...

    @property
    def master_address(self) -> str:
        """Return the client address of the promised epoch's master, or "" if that is unknown."""
        ...

    @property
    def min_copies(self) -> int:
        """Return the established record's `min`: 2 needs the other member's ack, 1 a lease."""
        ...

    @property
    def record(self) -> bytes:
        """Return the encoded epoch record for attaching slaves. It is read only while `leads`."""
        ...

    @property
    def epochs(self) -> tuple[EpochStart, ...]:
        """Return the ascending epoch list. A leader includes its proposed epoch, for slaves."""
        ...

    def may_write(self, now: float) -> Refused | None:
        """Return None if an append is allowed now, and else the refusal (rule 5)."""
        ...

    def may_ack_with_one_copy(self, now: float) -> bool:
        """Return whether this copy alone suffices for SEND_OK (rule 6)."""
        ...

    def counted(self, store_id: StoreId) -> bool:
        """Return whether this replica is the master and `store_id` the other member."""
        ...

    # -- as the master ----------------------------------------------------------------------------

    def is_candidate(self, store_id: StoreId, replica_id: int) -> bool:
        """Return whether this attached replica is a member, or could be restored."""
        ...

    def refuse_attach(self, claim: Claim) -> str:
        """Return why this store may not attach now, or "". A higher epoch raises a warning."""
        ...

    def followed(self, store_id: StoreId, fsynced_end: int) -> None:
        """Note how much an attached slave has acked as fsynced in this epoch."""
        ...

    def confirm(self, offset: int) -> None:
        """Note that the log up to `offset` has the copies that the epoch record requires."""
        ...

    # -- as a slave -------------------------------------------------------------------------------

    async def persisted(self) -> None:
        """Wait until `established` and `epoch` are on disk. Raises `Refused` on a full disk."""
        ...

    async def take(self, record: bytes) -> str:
        """Accept the master's epoch record (rule 1). Return why it is refused, or ""."""
        ...

    async def cut(self, physical_end: int) -> None:
        """Drop the epochs that begin at or after the offset where the log is cut."""
        ...

    async def entered(self, entry: EpochStart) -> None:
        """Save that the next bytes belong to this epoch, unless the list has it already."""
        ...

    async def note_fsynced(self, fsynced_end: int) -> None:
        """Note how far the log is fsynced. Establish the record once nothing older is missing."""
        ...

    def note_progress(self) -> None:
        """Note that this slave holds more of the log."""
        ...

    def detached(self) -> None:
        """Note that the connection to the master has ended."""
        ...

    def may_ack(self, epoch: Epoch) -> bool:
        """Return whether acks count: the epoch is established, none higher promised (rule 11)."""
        ...

    # -- hooks ------------------------------------------------------------------------------------

    on_change: list[Callable[[], None]]
    """These hooks run after a change of role, epoch, members or `min_copies`, to end streams."""
