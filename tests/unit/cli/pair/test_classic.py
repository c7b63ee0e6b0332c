"""`pair status` and `promote` where the broker is a slave of an Apache master."""

import json

import msgspec
import pytest

from tests.unit.cli.commands import Run
from tests.unit.cli.fake_cluster import NAMESERVER
from tests.unit.cli.pair.fake_follower import LEVEL, MASTER, NAME, SLAVE, FakeFollower


@pytest.fixture
def follower() -> FakeFollower:
    return FakeFollower()


@pytest.fixture
def run(follower: FakeFollower) -> Run:
    return Run(follower.connect, ("-n", NAMESERVER))


def test_status_shows_progress_and_the_next_step(run: Run) -> None:
    shown = run("pair", "status", NAME, code=0)
    running = f"not yet  the old master {MASTER} is still running"
    for text in ("following Apache", "900", running, "brokerPermission"):
        assert text in shown.output


def test_status_fails_if_the_slave_cannot_copy(run: Run, follower: FakeFollower) -> None:
    follower.following = msgspec.structs.replace(LEVEL, problem="connection refused")
    assert f"{NAME}/1: connection refused" in run("pair", "status", NAME, code=1).stderr


def test_it_is_not_promoted_beside_its_master(run: Run, follower: FakeFollower) -> None:
    done = run("promote", f"{NAME}/1", "--yes", "--wait", "0.1", code=3)
    assert f"the old master {MASTER} is still running" in done.stderr
    assert not follower.orders


def test_known_missing_messages_need_accept_loss(run: Run, follower: FakeFollower) -> None:
    follower.following = msgspec.structs.replace(LEVEL, answers=False, master_end=5_000)
    done = run("promote", f"{NAME}/1", "--yes", code=3)
    assert "it lacks" in done.output
    done = run("promote", f"{NAME}/1", "--yes", "--accept-loss", "--reason", "burnt", "--json")
    assert done.exit_code == 0, done.output
    reported = json.loads(done.stdout)
    assert reported["verdict"] == "done"
    assert "known to have stored" in reported["plan"]["loss"]
    assert follower.orders[0].risk is not None


def test_promote_shows_its_plan_and_has_nothing_to_do_again(
    run: Run, follower: FakeFollower
) -> None:
    follower.following = msgspec.structs.replace(LEVEL, answers=False)
    done = run("promote", f"{NAME}/1", "--yes", code=0)
    for text in ("accepts writes", "lost     nothing"):
        assert text in done.output
    assert [action.kind for action in follower.orders] == ["promote"]
    again = run("promote", SLAVE, "--name", NAME, "--yes", code=0)
    assert "already" in again.output
    assert len(follower.orders) == 1


def test_the_plan_of_a_promotion_names_the_pending_work(run: Run, follower: FakeFollower) -> None:
    follower.following = msgspec.structs.replace(LEVEL, answers=False)
    done = run("promote", f"{NAME}/1", "--dry-run", code=0)
    assert "pending work: up to 3 delayed messages or retries" in done.output


def test_a_master_that_was_busy_to_the_end_leaves_a_doubt(run: Run, follower: FakeFollower) -> None:
    follower.following = msgspec.structs.replace(LEVEL, answers=False, still_ms=100)
    done = run("promote", f"{NAME}/1", "--dry-run", code=0)
    assert "the amount is unknown" in done.output


def test_promote_waits_until_apaches_shutdown_has_ended(run: Run, follower: FakeFollower) -> None:
    stopping = msgspec.structs.replace(
        LEVEL, answers=False, answered_ms=15_000, tables_ms=15_000, closed_ms=14_000, heard_ms=900
    )
    follower.later = [stopping, msgspec.structs.replace(stopping, following=False)]
    done = run("promote", f"{NAME}/1", "--yes", code=0)
    assert f"waiting: the old master {MASTER} does not respond, but still replicates" in done.stderr
    assert [(action.kind, action.risk) for action in follower.orders] == [("promote", None)]
