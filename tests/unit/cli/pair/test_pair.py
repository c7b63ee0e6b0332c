"""Pair commands: the plan comes first, safety checks exit 3, reruns have nothing to do."""

import json

import pytest

from broker_trio.cli.pair import adopt
from broker_trio.client.admin.pairs import statuses
from broker_trio.model.pair import (
    Epoch,
)
from broker_trio.namesrv.pairs.epoch_table import EpochTable
from broker_trio.remoting.client import Unreachable
from tests.unit.cli.pair.fake_pair import (
    ADDRESSES,
    FIRST,
    NAME,
    NAMESERVERS,
    A,
    B,
    FakePair,
    make_all_servers_slow,
    pair,
    run,
)

__all__ = ["pair", "run"]  # fixtures


@pytest.fixture
def limits_s(monkeypatch: pytest.MonkeyPatch) -> list[float | None]:
    """How long each poll of the pair would wait. None is the short limit of a failover."""
    limits_s = []

    async def ask_pair(*arguments, within_s):
        limits_s.append(within_s)
        return await statuses.ask_pair(*arguments, within_s=within_s)

    monkeypatch.setattr("broker_trio.client.admin.pairs.pairs.ask_pair", ask_pair)
    return limits_s


def test_switchover_and_undegrade_wait_for_slow_replicas(run, limits_s, monkeypatch):
    make_all_servers_slow(monkeypatch)
    assert run.json("switchover", "broker-a/1", "broker-a/2", "--dry-run")["verdict"] == "planned"
    assert run.json("undegrade", "broker-a/1", "--dry-run")["verdict"] == "already"
    assert limits_s == [60, 60]


@pytest.mark.parametrize(
    ("words", "down"), [(("promote", "broker-a/2"), A), (("degrade", "broker-a/1"), B)]
)
def test_failover_waits_for_the_slow_replica_that_it_names(run, pair, monkeypatch, words, down):
    pair.down.add(ADDRESSES[down])
    make_all_servers_slow(monkeypatch)
    assert run.json(*words, "--dry-run")["verdict"] == "planned"


def test_failover_does_not_wait_for_the_other_replica(run, pair, limits_s):
    pair.down.add(ADDRESSES[A])
    run("promote", "broker-a/2", "--dry-run", code=0)
    assert limits_s == [None]


def test_status_names_replicas_as_commands_take_them(run):
    shown = run("pair", "status", NAME, code=0).stdout
    rows = [line.split()[:4] for line in shown.splitlines()]
    assert ["broker-a/1", ADDRESSES[A], "master", "1"] in rows
    assert [NAMESERVERS[0], "1", "broker-a/1", "2"] in rows
    assert [word for word in ("owner", "takeover", f"by {A[:8]}") if word in shown] == []


def test_status_shows_replicas_nameservers_and_advice(run, pair: FakePair):
    result = run("pair", "status", NAME, code=0)
    assert "ok: broker-a/1 on 127.0.0.1 is the master, and its slave is in sync" in result.stdout
    behind = [line.split() for line in result.stdout.splitlines()]
    assert ["broker-a/2", "broker-a/1", "640", "4", "0.3", "in", "sync"] in behind
    assert ["broker-a/2", "broker-a/2", "512", "3", "0.2"] in behind, "as the slave says itself"
    pair.down.add(ADDRESSES[A])
    found = run.json("pair", "status", NAME)
    assert found["instruction"]["verb"] == "promote"
    assert found["instruction"]["command"].startswith("broker-trio promote broker-a/2")
    assert list(found["silent"]) == [ADDRESSES[A]]
    assert [one["record"]["epoch"] for one in found["witnesses"].values()] == [[1, A]] * 3


def test_a_refused_plan_does_nothing_and_exits_with_3(run, pair: FakePair):
    """The master responds: promotion is refused, with the command that fits."""
    result = run("promote", "broker-a/2", "--yes", code=3)
    assert "refused  broker-a/1 is still the master" in result.stdout
    assert "next: broker-trio switchover broker-a/1 broker-a/2" in result.stderr
    as_json = run("promote", "broker-a/2", "--yes", "--json")
    assert (as_json.exit_code, json.loads(as_json.stdout)["verdict"]) == (3, "refused")
    assert pair.orders == []


def test_promote_prints_its_plan_asks_and_watches(run, pair: FakePair):
    """Dry runs change nothing; a no ends it; a yes ends with the new master; again, it is done."""
    pair.down.add(ADDRESSES[A])
    dry = run("promote", "broker-a/2", "--one-copy", "--dry-run")
    assert (dry.exit_code, pair.orders) == (0, [])
    assert "step 2   broker-a/2 acknowledges with one copy" in dry.stdout
    assert "lost     nothing that was acknowledged with two copies" in dry.stdout
    assert run("promote", "broker-a/2", stdin="n\n").exit_code == 3
    assert pair.orders == []
    done = run("promote", "broker-a/2", "--one-copy", "--yes", "--json", code=0)
    assert json.loads(done.stdout)["status"]["state"] == "owner"
    assert pair.orders == ["promote", "degrade"]
    again = run("promote", "broker-a/2", "--one-copy", "--yes", "--json")
    assert (again.exit_code, json.loads(again.stdout)["verdict"]) == (0, "already")
    assert pair.orders == ["promote", "degrade"]


def test_command_not_in_effect_in_time_exits_with_5(run, pair: FakePair):
    """The command was sent: running it again continues it."""
    pair.down.add(ADDRESSES[A])
    pair.slow = True
    result = run("promote", "broker-a/2", "--yes", "--wait", "0.2", code=5)
    assert "not in effect after 0.2 s: it is proposing" in result.stderr
    pair.slow = False
    assert run("promote", "broker-a/2", "--yes").exit_code == 0
    assert pair.machines[B].state.established.epoch == Epoch(2, B)


def test_degrade_and_undegrade(run, pair: FakePair):
    """One copy, and two again."""
    pair.down.add(ADDRESSES[B])
    assert run("degrade", "broker-a/1", "--yes").exit_code == 0
    assert pair.machines[A].state.established.members == (A,)
    pair.down.clear()
    assert run("undegrade", "broker-a/1", "--yes").exit_code == 0
    assert pair.machines[A].state.established.members == (A, B)
    assert run("undegrade", "broker-a/1", "--yes").stdout.endswith("already in that state\n")


def test_switchover_pauses_first_and_resumes_where_the_slave_refuses(run, pair: FakePair):
    """The pause ends where its second step begins; a refusal ends the pause."""
    run("switchover", "broker-a/1", "broker-a/2", "--yes", "--json", code=0)
    assert pair.orders == ["pause", "handover"]
    assert pair.machines[B].is_master


def test_a_risk_needs_a_reason(run, pair: FakePair):
    """Accepted loss is kept in the epoch record, with who and why."""
    pair.down.add(ADDRESSES[A])
    assert run("promote", "broker-a/2", "--accept-loss", "--yes").exit_code == 2
    words = ("--accept-loss", "--reason", "a burnt", "--operator", "me", "--yes")
    run("promote", "broker-a/2", *words, code=0)
    risk = pair.machines[B].state.established.risk
    assert (risk.operator, risk.reason) == ("me", "a burnt")


def test_fence_and_rejoin(run, pair: FakePair):
    """Both by the same words, both done once."""
    assert run("fence", "broker-a/1", "--yes").exit_code == 0
    assert pair.machines[A].state.fenced
    assert run("pair", "rejoin", "broker-a/1", "--yes").exit_code == 0
    assert not pair.machines[A].state.fenced


def test_unreachable_replica_exits_with_4(run, pair: FakePair):
    pair.down |= {*NAMESERVERS, *ADDRESSES.values()}
    assert run("pair", "status", NAME).exit_code == 4
    result = run("promote", ADDRESSES[B], "--name", NAME, "--replica", ADDRESSES[B], "--yes")
    assert result.exit_code == 4
    assert "Connection refused" in result.stderr


def test_json_never_prompts(run, pair: FakePair):
    """Without --yes or --dry-run a program's call is a usage error."""
    assert run("fence", "broker-a/1", "--json").exit_code == 2
    assert run("fence", "127.0.0.1:10911").exit_code == 2


def test_adopt_needs_a_reason_while_both_replicas_are_silent(run, pair: FakePair):
    for address in NAMESERVERS[:2]:
        pair.nameservers[address] = EpochTable(None, others=2, wait_until=0.0)
    pair.down.update(ADDRESSES.values())
    refused = run("pair", "adopt", "--yes", code=3)
    assert ", ".join(sorted(ADDRESSES.values())) in refused.stderr
    assert pair.orders == []


def test_adopt_sends_the_records_to_those_that_forgot(run, pair: FakePair):
    """The highest epoch record of everybody; a silent replica needs a reason."""
    for address in NAMESERVERS[:2]:
        pair.nameservers[address] = EpochTable(None, others=2, wait_until=0.0)
    pair.down.add(ADDRESSES[B])
    assert run("pair", "adopt", "--yes").exit_code == 3
    run("pair", "adopt", "--yes", "--reason", "b has no disk any more", code=0)
    assert [w.record(NAME).epoch for w in pair.nameservers.values()] == [FIRST] * 3
    assert run("pair", "adopt", "--yes", "--reason", "x").stdout.endswith("its epoch records\n")


def test_adopt_names_the_nameserver_that_took_the_records_if_another_is_cut(
    run, pair: FakePair, monkeypatch
):
    first, second = NAMESERVERS[:2]
    for address in (first, second):
        pair.nameservers[address] = EpochTable(None, others=2, wait_until=0.0)
    send = adopt.adopt

    async def send_to_first(calls, address, records):
        if address == second:
            raise Unreachable(address, "cut", sent=False)
        await send(calls, address, records)

    monkeypatch.setattr(adopt, "adopt", send_to_first)
    assert f"done on {first}, and not on {second}" in run("pair", "adopt", "--yes", code=1).stderr
