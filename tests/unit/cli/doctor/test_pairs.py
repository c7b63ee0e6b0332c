"""Doctor and pairs: healthy or not, by everybody's word; silent on brokers that are none."""

import json
from collections.abc import Callable

import msgspec
import pytest

from broker_trio.model.pair import MemberStatus, ReplicationLag
from broker_trio.namesrv.pairs.epoch_table import EpochTable, Known
from broker_trio.ops.doctor.cluster_facts import ClusterSeen
from broker_trio.ops.doctor.judge import judge
from broker_trio.wire.bodies.pair import Table
from tests.unit.cli.commands import Run
from tests.unit.cli.doctor.asked_pair import Asked
from tests.unit.cli.doctor.healthy_facts import BROKER, NAMESERVER
from tests.unit.cli.pair.fake_pair import (
    ADDRESSES,
    NAME,
    NAMESERVERS,
    degraded,
    master_down,
    run,
    slave_down,
    slave_fenced,
)

__all__ = ["run"]  # a fixture


@pytest.fixture
def pair() -> Asked:
    return Asked()


def found(run: Run) -> list[dict[str, str]]:
    """What doctor says of pairs."""
    result = run("doctor", "--json")
    return [one for one in json.loads(result.stdout)["findings"] if one["check"] == "pair"]


def test_healthy_pair_is_ok(run, pair: Asked) -> None:
    (finding,) = found(run)
    assert (finding["level"], finding["subject"], finding["advice"]) == ("ok", NAME, "")
    assert finding["text"] == "broker-a/1 is the master, and its slave is in sync"


def lagging(pair: Asked) -> None:
    pair.slaves = (
        ReplicationLag(replica_id=2, bytes=3 << 20, messages=4, ms=4_300, in_sync=False),
    )


def both_down(pair: Asked) -> None:
    pair.down |= set(ADDRESSES.values())


@pytest.mark.parametrize(
    ("before", "text"),
    [
        (master_down, "no master holds a lease; promote: broker-a/2 on 127.0.0.1 holds everything"),
        (slave_down, "the in-sync slave is not attached; degrade: broker-a/1 on 127.0.0.1 has"),
        (
            degraded,
            "the pair is degraded; wait: broker-a/1 on 127.0.0.1 runs degraded until ",
        ),
        (lagging, "its slave is attached but not in sync (broker-a/2 lacks 3.0 MiB, for 4.3 s)"),
        (both_down, "no master holds a lease; wait: no replica responds: 127.0.0.1:10"),
    ],
)
def test_unhealthy_pair_fails(run, pair: Asked, before: Callable[[Asked], None], text: str) -> None:
    """The finding has the text of `pair status`, and a command for the same cluster."""
    before(pair)
    (finding,) = found(run)
    assert (finding["level"], finding["subject"]) == ("fail", NAME)
    assert finding["text"].startswith(text)
    assert finding["advice"].startswith("broker-trio pair status broker-a -n '127.0.0.1:9876;")
    assert run("doctor").exit_code == 1


def test_a_fenced_slave_is_a_warning(run, pair: Asked) -> None:
    """Both copies are there; it cannot take over."""
    slave_fenced(pair)
    (finding,) = found(run)
    assert finding["level"] == "warn"
    assert "broker-a/2 on 127.0.0.1 is fenced and cannot take over" in finding["text"]


def test_brokers_that_are_no_pair_have_no_finding(run, pair: Asked) -> None:
    """Also where nameservers keep the epoch record of an earlier pair of that name."""
    pair.lone = True
    assert found(run) == []


def test_a_record_without_brokers_is_a_note(run, pair: Asked) -> None:
    """Names are never forgotten: that they are taken away for good cannot be told from a fault."""
    record = pair.nameservers[NAMESERVERS[0]].record(NAME)
    assert record is not None
    known = Known({NAME: record, "broker-z": record})
    pair.nameservers[NAMESERVERS[1]] = EpochTable(known, others=2, wait_until=0.0)
    note = {one["subject"]: one for one in found(run)}["broker-z"]
    assert note["level"] == "info"
    assert note["advice"].startswith("broker-trio pair status broker-z")


def test_a_busy_slave_is_in_sync_although_it_is_behind(run, pair: Asked) -> None:
    """A burst puts it 4 MiB behind for a moment; its master still counts on it."""
    reported = pair.status

    def busy(address: str, *, table: bool = False) -> MemberStatus | Table:
        status = reported(address, table=table)
        return (
            status
            if isinstance(status, Table)
            else msgspec.structs.replace(status, is_follower_caught_up=False)
        )

    pair.status = busy  # type: ignore[method-assign]
    (finding,) = found(run)
    assert finding["level"] == "ok"


def test_a_cluster_seen_without_pairs_has_none() -> None:
    findings = judge(ClusterSeen([NAMESERVER], [BROKER]))
    assert "pair" not in {finding.check for finding in findings}
