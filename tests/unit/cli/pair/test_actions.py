"""Every action to a pair: planned first, dry, for programs, refused with a way on, done once."""

import json
from collections.abc import Callable
from typing import NamedTuple

import pytest

from broker_trio.client.admin.pairs import pairs
from broker_trio.client.errors import BrokerRefused
from broker_trio.remoting.client import Unreachable
from tests.unit.cli.pair.fake_pair import (
    ADDRESSES,
    B,
    FakePair,
    degraded,
    master_down,
    pair,
    run,
    slave_down,
    slave_fenced,
)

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
    no = run(*case.words, stdin="n\n", code=1)
    assert no.stdout.index("step 1") < no.stdout.index("Do it?")
    assert pair.orders == []
    assert run(*case.words, stdin="y\n").exit_code == 0
    assert pair.orders == case.orders


@pytest.mark.parametrize("response", ["n\n", ""], ids=["no", "nobody there"])
def test_unconfirmed_command_prints_the_confirming_command(run, pair: FakePair, response: str):
    master_down(pair)
    asked = ";".join(ADDRESSES.values())
    words = f"promote broker-a/2 --one-copy --replica {asked}"
    ended = run(*words.split(), stdin=response, code=1)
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
