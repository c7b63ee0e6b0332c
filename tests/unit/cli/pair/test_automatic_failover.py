"""`pair status`, `pair pause` and `doctor` on a pair with automatic failover."""

import json

import pytest
from msgspec.structs import replace

from broker_trio.model.pair import AutomaticAction, FailoverStatus
from broker_trio.ops.survival import survival
from broker_trio.wire.bodies import pair as bodies
from tests.unit.cli.doctor.asked_pair import Asked
from tests.unit.cli.pair.fake_pair import ADDRESSES, NAME, A, B, make_all_servers_slow, run
from tests.unit.client.fake_net import no, yes

__all__ = ["run"]  # a fixture


class Automatic(Asked):
    def __init__(self):
        super().__init__()
        both = FailoverStatus(peer_is_auto=True, may_degrade=True)
        actions = (AutomaticAction("takeover", "master_disk", 7, 1_700_000_000_000),)
        self.statuses = {
            ADDRESSES[A]: replace(both, would="degrade", obstacle="no send waits", actions=actions),
            ADDRESSES[B]: replace(both, would="takeover", obstacle="the master is healthy"),
        }

    def status(self, address, *, table=False):
        found = super().status(address, table=table)
        return (
            replace(found, failover=self.statuses[address]) if address in self.statuses else found
        )

    def act(self, address, action):
        assert action.kind == "suspend"
        self.statuses[address] = replace(self.statuses[address], paused_ms=action.for_ms)
        return yes(bodies.encode(self.status(address)))


@pytest.fixture
def pair():
    return Automatic()


def findings(run):
    found = json.loads(run("doctor", "--json").stdout)["findings"]
    return {one["level"]: one["text"] for one in found if one["check"] == "takeover"}


def test_status_does_not_say_off_when_no_replica_responds(pair, run):
    pair.down |= set(ADDRESSES.values())
    assert "automatic failover: unknown" in run("pair", "status", NAME).stdout


def test_status_shows_planned_and_past_automatic_actions(run):
    shown = run("pair", "status", NAME).stdout
    assert "automatic failover: on\n  broker-a/1 would run degraded, but no send waits" in shown
    assert "broker-a/2 would take over, but the master is healthy" in shown
    assert "broker-a/1 took over (epoch 7): the master's disk hung" in shown


def test_one_manual_replica_makes_the_pair_manual(run, pair):
    del pair.statuses[ADDRESSES[B]]
    assert json.loads(run("pair", "status", NAME, "--json").stdout)["takeover"] == "manual"
    assert "works as a manual pair" in findings(run)["warn"]


def test_a_pause_reaches_both_replicas_and_doctor_warns_until_its_end(run, pair):
    assert run("pair", "pause", NAME, "--for", "5 min").exit_code == 0
    assert [one.paused_ms for one in pair.statuses.values()] == [300_000, 300_000]
    assert list(findings(run)) == ["warn"]
    assert "paused for another 5 min" in findings(run)["warn"]
    assert "broker-trio pair resume broker-a" in run("pair", "status", NAME).stdout
    assert run("pair", "resume", NAME).exit_code == 0
    assert list(findings(run)) == ["info"]
    assert "not survive: the loss of 127.0.0.1, which has both replicas" in findings(run)["info"]


def test_pause_and_resume_reach_slow_replicas(run, pair, monkeypatch):
    make_all_servers_slow(monkeypatch)
    run("pair", "pause", NAME, "--for", "5m", code=0)
    assert [one.paused_ms for one in pair.statuses.values()] == [300_000, 300_000]
    run("pair", "resume", NAME, code=0)
    assert [one.paused_ms for one in pair.statuses.values()] == [0, 0]


def test_a_pause_names_silent_replicas_and_fails_without_any(run, pair):
    pair.down.add(ADDRESSES[B])
    reported = json.loads(run("pair", "pause", NAME, "--json").stdout)
    assert (reported["replicas"], reported["silent"]) == (["broker-a/1"], [ADDRESSES[B]])
    pair.down.add(ADDRESSES[A])
    assert run("pair", "pause", NAME).exit_code == 4


def test_a_resume_that_misses_a_replica_is_not_done(run, pair):
    pair.down.add(ADDRESSES[B])
    assert f"no response from {ADDRESSES[B]}" in run("pair", "resume", NAME, code=1).stderr


@pytest.mark.parametrize("span", ["soon", "0s", "2d"])
def test_a_pause_needs_a_time_that_ends(run, span):
    done = run("pair", "pause", NAME, "--for", span)
    assert done.exit_code == 2
    assert span in done.stderr


@pytest.mark.parametrize(
    ("nameservers", "fatal"),
    [
        ("xyz", []),
        ("x", ["while a nameserver is down"]),
        ("xy", ["while a nameserver is down"]),
        ("a", ["loss of a with 1 of 1", "while a nameserver is down"]),
        ("bx", ["loss of b with 1 of 2", "while a nameserver is down"]),
        ("abx", ["a replica's and a nameserver's host"]),
    ],
)
def test_faults_that_a_two_host_pair_does_not_survive(nameservers, fatal):
    found = survival(["a", "b"], list(nameservers)).does_not
    assert all(words in fault for words, fault in zip(fatal, found, strict=True))


def test_pause_and_resume_accept_yes_as_the_other_changes_of_a_pair_do(run, pair):
    run("pair", "pause", NAME, "--yes", code=0)
    assert [one.paused_ms for one in pair.statuses.values()] == [600_000, 600_000]
    run("pair", "resume", NAME, "--yes", code=0)
    assert [one.paused_ms for one in pair.statuses.values()] == [0, 0]


def test_a_pause_that_one_replica_refuses_names_the_other(run, pair):
    act = pair.act
    pair.act = lambda at, action: act(at, action) if at == ADDRESSES[A] else no(1)
    assert "done on broker-a/1, and not on broker-a/2" in run("pair", "pause", NAME, code=1).stderr


@pytest.mark.parametrize(("dead", "name"), [(A, "broker-a/1"), (B, "broker-a/2")])
def test_a_dead_replica_stays_in_the_table_with_the_way_to_replace_it(run, pair, dead, name):
    assert "lost-host.md" not in run("pair", "status", NAME).stdout
    pair.down.add(ADDRESSES[dead])
    printed = run("pair", "status", NAME, code=1).stdout
    rows = [line.split()[:4] for line in printed.splitlines()]
    assert [name, ADDRESSES[dead], "no", "response"] in rows
    assert "see docs/operating/lost-host.md" in printed
