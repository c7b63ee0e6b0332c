"""While `up` waits for a pair, it is silent about an ordinary start, and names a lost slave."""

from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from broker_trio.cli.up import pairs
from broker_trio.cli.up.plan import make_plan
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import (
    DurableState,
    Epoch,
    EpochRecord,
    MemberStatus,
    PairState,
    ReplicationLag,
)
from broker_trio.ops.status.observation import BrokerReply, NameserverReply, Observation

EPOCH = Epoch(1, "A")
MASTER = "127.0.0.1:10911"
SLAVE = "127.0.0.1:10921"


def report(address: str, phase: str) -> MemberStatus | str:
    """A first start: the slave is `detached`, then `joining`, then `in sync`.

    Or it is `lost`, or has been `emptied`.
    """
    members = {"in sync": ("A", "B"), "emptied": ("A", "C")}.get(phase, ("A",))
    record = EpochRecord(epoch=EPOCH, members=members, min=2, floor=EPOCH, prev=EPOCH, start=0)
    if address == MASTER:
        is_attached = phase in {"joining", "in sync", "emptied"}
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

        async def survey(_self: object) -> Observation:
            found = {one: await status_of(None, one, "") for one in (MASTER, SLAVE)}
            statuses = {at: one for at, one in found.items() if isinstance(one, MemberStatus)}
            silent = {at: one for at, one in found.items() if isinstance(one, str)}
            return Observation(
                nameservers=(NameserverReply("127.0.0.1:9876"),),
                brokers=tuple(
                    BrokerReply("broker-a", address, broker_id, silent.get(address, ""))
                    for address, broker_id in ((MASTER, 0), (SLAVE, 2))
                ),
                pairs=(PairView("broker-a", statuses, {}, silent, 0),),
            )

        monkeypatch.setattr(pairs, "status_of", status_of)
        monkeypatch.setattr(pairs.ServerSurvey, "run", survey)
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
        await pairs.WatchedPairs(plan, " -n 127.0.0.1:7").wait_healthy(printed.add)
        return printed

    return start


async def test_first_start_on_a_busy_machine_prints_nothing(start, autojump_clock):
    assert await start(("detached", 3), ("lost", 1), ("joining", 4)) == set()


async def test_lost_slave_is_named_with_its_host(start, autojump_clock):
    (text,) = await start(("joining", 1), ("lost", 4))
    assert "acknowledges nothing" in text
    assert "broker-a/2 on 127.0.0.1" in text


async def test_long_copy_is_explained_without_an_alarm(start, autojump_clock):
    (text,) = await start(("joining", 15))
    assert text.startswith("waiting: ")
    assert "until broker-a/2 on 127.0.0.1, which is replicating, is in sync" in text
    assert "problem" not in text
    assert "undegrade" not in text


async def test_wait_for_an_emptied_slave_names_the_command_that_ends_it(start, autojump_clock):
    (text,) = await start(("emptied", 15))
    assert "a new or replaced disk" in text
    assert text.endswith("\nnext: broker-trio degrade broker-a/1 -n 127.0.0.1:7")


async def test_slave_that_runs_but_never_attaches_is_reported(start, autojump_clock):
    (text,) = await start(("detached", 15))
    assert "acknowledges nothing" in text
