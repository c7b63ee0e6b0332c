"""The role of a broker without a pair, for tests of what waits for copies."""

from collections.abc import Callable

from broker_trio.broker.pair.role import Claim
from broker_trio.model.errors import Refused
from broker_trio.model.pair import NO_EPOCH, PAIR_IDS_MAX, Epoch, EpochStart, StoreId


class Lone:
    """A broker without a pair: always its own master, no epochs, one copy, nobody attaches."""

    store_id: StoreId = ""
    leads = True
    is_master = True
    epoch: Epoch = NO_EPOCH
    established: Epoch = NO_EPOCH
    members: tuple[StoreId, ...] = ("",)
    min_copies = 1
    record = b""
    epochs: tuple[EpochStart, ...] = ()

    def __init__(self) -> None:
        self.on_change: list[Callable[[], None]] = []

    def may_write(self, now: float) -> Refused | None:
        """Always."""
        return None

    def may_ack_with_one_copy(self, now: float) -> bool:
        """Always."""
        return True

    def counted(self, store_id: StoreId) -> bool:
        return False

    def is_candidate(self, store_id: StoreId, replica_id: int) -> bool:
        return replica_id <= PAIR_IDS_MAX or self.counted(store_id)

    def refuse_attach(self, claim: Claim) -> str:
        return "this broker has no pair"

    def followed(self, store_id: StoreId, fsynced_end: int) -> None:
        """Nobody follows."""

    def confirm(self, offset: int) -> None:
        """One copy is all."""

    async def persisted(self) -> None:
        raise AssertionError("a broker without a pair follows nobody")

    async def take(self, record: bytes) -> str:
        return "this broker has no pair"

    async def cut(self, physical_end: int) -> None:
        raise AssertionError("a broker without a pair follows nobody")

    async def entered(self, line: EpochStart) -> None:
        raise AssertionError("a broker without a pair follows nobody")

    async def note_fsynced(self, fsynced_end: int) -> None:
        raise AssertionError("a broker without a pair follows nobody")

    def note_progress(self) -> None:
        pass

    def detached(self) -> None:
        pass

    def may_ack(self, epoch: Epoch) -> bool:
        return False
