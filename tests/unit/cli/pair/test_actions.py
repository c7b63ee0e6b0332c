"""Every action to a pair: planned first, dry, for programs, refused with a way on, done once."""

import json
from collections.abc import Callable
from typing import NamedTuple

import click
import pytest
from msgspec.structs import replace

from broker_trio.cli.pair import command as pair_commands
from broker_trio.client.admin.pairs import pairs
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.codes import ResponseCode
from broker_trio.model.pair import FailoverStatus, PairState, ReplicaSet
from broker_trio.remoting.client import Unreachable
from broker_trio.wire.bodies import pair as bodies
from tests.unit.cli.pair.fake_pair import (
    ADDRESSES,
    A,
    B,
    FakePair,
    degraded,
    master_down,
    pair,
    run,
    slave_down,
    slave_fenced,
)
from tests.unit.client.fake_net import no, yes

__all__ = ["pair", "run"]  # fixtures


def healthy(_pair: FakePair) -> None:
    """Both are there."""


def only_slave_up(pair: FakePair) -> None:
    """Master and most nameservers are off."""
    master_down(pair)
    pair.down |= {*list(pair.nameservers)[:2]}


def slave_behind(pair: FakePair) -> None:
    pair.machines[B].following = None


RISK = ("--reason", "a burnt")
World = Callable[[FakePair], None]


class Case(NamedTuple):
    """`orders`: what leaves. `refused`: where a check says no, which, and what to type then."""

    words: tuple[str, ...]
    before: World
    orders: list[str]
    refused: World | None
    check: str = ""
    next: str = ""


CASES = (
    Case(("promote", "broker-a/2"), master_down, ["promote"],
          healthy, "is still the master", "broker-trio switchover broker-a/1 broker-a/2"),
    Case(("promote", "broker-a/2", "--one-copy"), master_down, ["promote", "degrade"],
          slave_fenced, "broker-a/2 is fenced", "broker-trio pair rejoin broker-a/2"),
    Case(("promote", "broker-a/2", "--accept-loss", *RISK), master_down, ["force"],
          only_slave_up, "only 1 of 3 nameservers responded", "broker-trio pair status broker-a"),
    Case(("promote", "broker-a/2", "--fenced", "hostA", *RISK), only_slave_up, ["force"],
          master_down, "--fenced is not needed", "broker-trio pair status broker-a"),
    Case(("switchover", "broker-a/1", "broker-a/2"), healthy, ["pause", "handover"],
          slave_behind, "broker-a/2 is detached", "broker-trio pair status broker-a"),
    Case(("degrade", "broker-a/1"), slave_down, ["degrade"],
          only_slave_up, "no status of broker-a/1", "--replica HOST:PORT"),
    Case(("undegrade", "broker-a/1"), degraded, ["restore"],
          lambda pair: (degraded(pair), slave_down(pair))[0],
          "no slave is attached to broker-a/1", "broker-trio pair status broker-a"),
    Case(("fence", "broker-a/2"), healthy, ["fence"], None),
    Case(("pair", "rejoin", "broker-a/2"), slave_fenced, ["rejoin"], None),
)  # fmt: skip
NAMES = [" ".join(case.words[:3]) for case in CASES]


@pytest.mark.parametrize("case", CASES, ids=NAMES)
def test_a_dry_run_shows_the_plan_and_sends_no_action(run, pair: FakePair, case: Case):
    """For people and for programs."""
    case.before(pair)
    shown = run(*case.words, "--dry-run", code=0)
    assert "step 1" in shown.stdout
    assert "lost " in shown.stdout
    reported = run.json(*case.words, "--dry-run")
    assert reported["verdict"] == "planned"
    assert [step["order"]["verb"] for step in reported["plan"]["steps"]] == case.orders
    assert pair.orders == []


@pytest.mark.parametrize("case", CASES, ids=NAMES)
def test_plan_is_shown_before_the_prompt(run, pair: FakePair, case: Case):
    """A no changes nothing; a yes does it."""
    case.before(pair)
    no = run(*case.words, stdin="n\n", code=3)
    assert no.stdout.index("step 1") < no.stdout.index("Do it?")
    assert pair.orders == []
    assert run(*case.words, stdin="y\n").exit_code == 0
    assert pair.orders == case.orders


@pytest.mark.parametrize("response", ["n\n", ""], ids=["no", "nobody there"])
def test_unconfirmed_command_prints_the_confirming_command(run, pair: FakePair, response: str):
    master_down(pair)
    asked = ";".join(ADDRESSES.values())
    words = f"promote broker-a/2 --one-copy --replica {asked}"
    ended = run(*words.split(), stdin=response, code=3)
    assert "error: nothing was done" in ended.stderr
    command = f"broker-trio promote broker-a/2 --one-copy --replica '{asked}' "
    assert f" next: {command}" in ended.stderr
    assert " --yes" in ended.stderr
    assert pair.orders == []


@pytest.mark.parametrize("case", CASES, ids=NAMES)
def test_once_done_it_is_done(run, pair: FakePair, case: Case):
    """A program is told the state; the same words again change nothing."""
    case.before(pair)
    done = run(*case.words, "--yes", "--json", code=0)
    reported = json.loads(done.stdout)
    assert (reported["verdict"], bool(reported["status"]["state"])) == ("done", True)
    again = run(*case.words, "--yes", "--json")
    assert (again.exit_code, json.loads(again.stdout)["verdict"]) == (0, "already")
    assert pair.orders == case.orders


@pytest.mark.parametrize(
    "case", [case for case in CASES if case.refused], ids=lambda case: " ".join(case.words)
)
def test_a_safety_check_refuses_with_the_reason_and_the_next_step(run, pair: FakePair, case: Case):
    """Nothing is sent; a program gets the plan with the safety check that said no."""
    assert case.refused is not None
    case.refused(pair)
    result = run(*case.words, "--yes", "--wait", "0.1")
    assert result.exit_code in {3, 4}, result.output
    assert case.check in result.stderr
    assert case.next in result.stderr
    if result.exit_code == 3:
        reported = run.json(*case.words, "--yes", "--wait", "0.1")
        assert reported["verdict"] == "refused"
        wanted = [one["name"] for one in reported["plan"]["guards"] if not one["ok"]]
        assert wanted
        assert not [name for name in wanted if name in result.stdout + result.stderr]
        assert reported["plan"]["steps"] == []
    assert pair.orders == []


def test_degrade_is_the_master_s(run, pair: FakePair):
    """A slave has nothing to give up."""
    result = run("degrade", "broker-a/2", "--yes")
    assert (result.exit_code, pair.orders) == (3, [])
    assert "refused  broker-a/2 is a slave, not the master" in result.stdout


def test_fence_explains_its_effect_and_how_to_lift_it(run, pair: FakePair):
    """The master's is a stop of writes; status and a refused promotion know the way back."""
    shown = run("fence", "broker-a/1", "--dry-run").stdout
    assert "broker-a accepts no sends until another replica is promoted" in shown
    assert "until broker-trio pair rejoin broker-a/1" in shown
    assert run("fence", "broker-a/2", "--yes").exit_code == 0
    assert "next: broker-trio pair rejoin broker-a/2" in run("pair", "status", "broker-a").stdout
    assert run("fence", "broker-a/1", "--yes").exit_code == 0
    reported = run.json("pair", "status", "broker-a")["instruction"]
    assert reported["verb"] == "rejoin", "no loss has to be accepted for a fence"
    assert reported["command"].startswith("broker-trio pair rejoin broker-a/")


@pytest.mark.parametrize("is_cut", [True, False], ids=["unreachable", "refused"])
def test_a_failed_second_step_names_the_first(run, pair: FakePair, monkeypatch, is_cut) -> None:
    """Exit codes 3 and 4 would say that nothing was changed."""
    send_action = pairs.send_action

    async def fail_to_degrade(calls, address, action):
        if action.kind != "degrade":
            return await send_action(calls, address, action)
        raise Unreachable(address, "cut", sent=False) if is_cut else BrokerRefused(address, 1, "no")

    monkeypatch.setattr(pairs, "send_action", fail_to_degrade)
    master_down(pair)
    ended = run("promote", "broker-a/2", "--one-copy", "--yes", code=1)
    assert "done before: broker-a/2 creates an epoch record" in ended.stderr


def slave_is_a_learner(pair: FakePair) -> None:
    """The pair has a third replica, which is the slave, and broker-a/2 may step in for it."""
    status, act = pair.status, pair.act

    def status_of_three(address, *, table=False):
        found = status(address, table=table)
        if address == ADDRESSES[A]:
            others = ReplicaSet({ADDRESSES[B]: 2, "127.0.0.1:10931": 3})
            return replace(found, replica_set=others, failover=FailoverStatus())
        return replace(found, state=PairState.LEARNER) if address == ADDRESSES[B] else found

    def act_as_three(address, action):
        if action.kind != "replace":
            return act(address, action)
        pair.orders.append("replace")
        return yes(bodies.encode(pair.status(address)))

    pair.status, pair.act = status_of_three, act_as_three
    pair.down.add("127.0.0.1:10931")


TO_LEARNER = Case(
    ("switchover", "broker-a/1", "broker-a/2"),
    slave_is_a_learner,
    ["replace", "pause", "handover"],
    None,
)
STEPS = [
    pytest.param(case, kind, id=f"{case.words[0]} {case.before.__name__} at {kind}")
    for case in (*CASES, TO_LEARNER)
    for kind in case.orders
]


def test_every_command_that_carries_out_a_plan_has_a_case() -> None:
    """`pair adopt` sends one request to each nameserver, and has no steps."""
    commands = [one for one in vars(pair_commands).values() if isinstance(one, click.Command)]
    acting = {one.name for one in commands if any(p.name == "dry_run" for p in one.params)}
    assert acting - {word for case in CASES for word in case.words} == {"adopt"}


@pytest.mark.parametrize(("case", "kind"), STEPS)
@pytest.mark.parametrize("fault", ["refused", "cut", "refused, then cut"])
def test_3_and_4_mean_that_nothing_changed(
    run, pair: FakePair, monkeypatch, case: Case, kind: str, fault: str
) -> None:
    """Each step of each command fails. A pause that was ended again is no change."""
    send_action = pairs.send_action

    async def fail(calls, address, action):
        if action.kind == kind and fault != "cut":
            raise BrokerRefused(address, ResponseCode.ILLEGAL_OPERATION, "no")
        if action.kind in {kind, "resume"} and fault != "refused":
            raise Unreachable(address, "cut", sent=False)
        return await send_action(calls, address, action)

    monkeypatch.setattr(pairs, "send_action", fail)
    case.before(pair)
    ended = run(*case.words, "--yes")
    has_changed = pair.orders not in ([], ["pause", "resume"])
    assert ended.exit_code == (1 if has_changed else 4 if fault == "cut" else 3), ended.output
    assert ("done before: " in ended.stderr) == has_changed


def test_a_switchover_to_a_slow_learner_says_that_the_slave_was_dropped(run, pair: FakePair):
    slave_is_a_learner(pair)
    pair.act = lambda *_: no(ResponseCode.SERVICE_NOT_AVAILABLE, "the slave was dropped, but")
    ended = run(*TO_LEARNER.words, "--yes", code=1)
    assert "failed: the slave was dropped, but" in ended.stderr
    assert "next: broker-trio pair status broker-a" in ended.stderr
