"""A slave that takes over and a master that degrades, with the parts of their situations."""

from typing import Any

from msgspec.structs import replace

from broker_trio.broker.failover.rules import FailoverSettings, Situation
from broker_trio.model.pair import (
    NO_EPOCH,
    DurableState,
    Epoch,
    EpochRecord,
    FailoverStatus,
    HeardMaster,
    Hearing,
    MemberStatus,
    Vitals,
)

A, B = "a" * 32, "b" * 32
BOTH = EpochRecord(
    epoch=Epoch(2, A), members=(A, B), min=2, floor=Epoch(2, A), prev=NO_EPOCH, start=0
)
ALONE = replace(BOTH, epoch=Epoch(3, A), members=(A,), min=1, floor=Epoch(3, A), prev=BOTH.epoch)
TAKEN = replace(BOTH, epoch=Epoch(3, B), prev=BOTH.epoch)
Row = tuple[dict[str, Any], str]


def state(
    store: str, established: EpochRecord = BOTH, proposed: EpochRecord | None = None
) -> DurableState:
    promised = (proposed or established).epoch
    return DurableState(
        store_id=store, established=established, proposed=proposed, promised=promised
    )


def nameserver(
    asked_ms: int, closed_ms: int = -1, *, up_ms: int = 3_000, of: str = A, **vitals: int
) -> MemberStatus:
    hearing = Hearing(up_ms, {of: HeardMaster(asked_ms, closed_ms, Vitals(**vitals))})
    return MemberStatus(broker_name="p", is_nameserver=True, record=BOTH, hearing=hearing)


def peer(kept: DurableState, vitals: Vitals | None = None) -> MemberStatus:
    failover = FailoverStatus(vitals=vitals, disk_ms=vitals.disk_ms if vitals else 0)
    return MemberStatus(broker_name="p", kept=kept, failover=failover)


def check(expected: str, obstacle: str) -> None:
    assert expected in obstacle
    assert bool(expected) == bool(obstacle), obstacle


MISSES, HEARS = nameserver(3_000), nameserver(0)
SLAVE = Situation(FailoverSettings(), state(B), 3, nameservers=(MISSES, MISSES), master_lost_s=1.0)
MASTER = Situation(
    FailoverSettings(), state(A), 3, leads=True, is_confirmed=True, slave_silent_s=2.0,
    send_waits=True,
)  # fmt: skip
