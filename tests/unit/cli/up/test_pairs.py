"""While `up` waits for a pair, it is silent about an ordinary start, and names a lost slave."""

from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from broker_trio.cli.up import pairs
from broker_trio.cli.up.plan import make_plan
from broker_trio.model.pair import (
    DurableState,
    Epoch,
    EpochRecord,
    MemberStatus,
    PairState,
    ReplicationLag,
)

EPOCH = Epoch(1, "A")
MASTER = "127.0.0.1:10911"
SLAVE = "127.0.0.1:10921"


def report(address: str, phase: str) -> MemberStatus | str:
    """A first start: the slave is `detached`, then `joining`, then `in sync`. Or it is `lost`."""
    members = ("A", "B") if phase == "in sync" else ("A",)
    record = EpochRecord(epoch=EPOCH, members=members, min=2, floor=EPOCH, prev=EPOCH, start=0)
    if address == MASTER:
        is_attached = phase in {"joining", "in sync"}
        lag = ReplicationLag(replica_id=2, bytes=0, messages=0, ms=0, in_sync=True)
        return MemberStatus(
            broker_name="broker-a",
            replica_id=1,
            address=MASTER,
            peer=SLAVE,
            state=PairState.MASTER,
            kept=DurableState(store_id="A", established=record, promised=EPOCH),
            follower="B" if is_attached else "",
            slaves=(lag,) if is_attached else (),
        )
    if phase == "lost":
        return "Connection refused"
    return MemberStatus(
        broker_name="broker-a",
        replica_id=2,
        address=SLAVE,
        peer=MASTER,
        state=PairState.SLAVE if phase == "in sync" else PairState.LEARNER,
        kept=DurableState(store_id="B", established=record, promised=EPOCH),
    )


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable:
    """Returns what `up` prints of a pair whose phases last these seconds each."""

    async def start(*phases: tuple[str, float]) -> set[str]:
        began = trio.current_time()

        async def status_of(_calls: object, address: str, _name: str) -> MemberStatus | str:
            end = began
            for phase, seconds in phases:
                end += seconds
                if trio.current_time() < end:
                    return report(address, phase)
            return report(address, "in sync")

        async def fetch_routes(*_: object) -> dict[tuple[str, int], str]:
            return {("broker-a", 0): MASTER, ("broker-a", 2): SLAVE}

        monkeypatch.setattr(pairs, "status_of", status_of)
        monkeypatch.setattr(pairs, "_fetch_registered_addresses", fetch_routes)
        printed: set[str] = set()
        plan = make_plan(
            tmp_path,
            pairs=1,
            nameservers=1,
            nameserver_port=9876,
            broker_port=10911,
            single=False,
            free_block=lambda _offsets, _taken: 20_000,
        )
        await pairs.WatchedPairs(plan, "").wait_healthy(printed.add)
        return printed

    return start


async def test_first_start_on_a_busy_machine_prints_nothing(start, autojump_clock):
    assert await start(("detached", 3), ("lost", 1), ("joining", 4)) == set()


async def test_lost_slave_is_named_with_its_host(start, autojump_clock):
    (text,) = await start(("joining", 1), ("lost", 4))
    assert "degraded" in text
    assert "broker-a/2 on 127.0.0.1" in text


async def test_long_copy_is_explained_without_an_alarm(start, autojump_clock):
    printed = await start(("joining", 15))
    assert printed == {"broker-a: waiting until broker-a/2 on 127.0.0.1 is in sync"}


async def test_slave_that_runs_but_never_attaches_is_reported(start, autojump_clock):
    (text,) = await start(("detached", 15))
    assert "degraded" in text
