"""How `up` ends, with children that are none."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from broker_trio.cli.up import run as up
from broker_trio.cli.up.children import Child, Fleet, Ready
from broker_trio.model.errors import ConfigError
from broker_trio.runtime.children import start_server
from tests.unit.cli.commands import invoke
from tests.unit.cli.up.plans import plan_of

A_DAY_S = 86_400.0


class Waiting:
    """Children of which one died and is to start again in a day."""

    def __init__(self, plan: Any, *_: Any, **__: Any) -> None:
        self.plan, self.children, self.failed = plan, [], False

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(trio.sleep, A_DAY_S)

    async def stop(self) -> bool:
        return True


class Interrupted:
    """A view whose reader presses Ctrl-C as soon as everything is ready."""

    live = False
    shows_concerns = False

    def __init__(self) -> None:
        self.printed: list[object] = []

    def ready(self, *_: object) -> None:
        os.kill(os.getpid(), signal.SIGINT)

    def died(self, *_: object) -> None:
        raise AssertionError("nobody died, and nothing is missing")

    restarted = missing = changed = on_demand_died = died

    def stopping(self, why: str) -> None:
        self.printed.append(why)

    def stopped(self, code: int) -> None:
        self.printed.append(code)


@pytest.mark.trio
async def test_ctrl_c_does_not_wait_for_a_dead_one_to_start_again(
    autojump_clock: MockClock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(up, "Fleet", Waiting)
    view, began = Interrupted(), trio.current_time()
    assert await up.run(plan_of(tmp_path, single=True), view, {}) == 0  # type: ignore[arg-type]
    assert view.printed == ["SIGINT", 0]
    assert trio.current_time() - began < A_DAY_S


async def test_children_are_stopped_after_their_watchers_are_cancelled(tmp_path: Path) -> None:
    """After an error of ours their watchers are cancelled first: that is no reason to wait."""
    plan = plan_of(tmp_path, single=True)
    fleet = Fleet(plan, {}, lambda *_: None, lambda *_: None, restart_after_s=0)
    sleeping = await start_server(["sleep", "60"], os.environ)
    with trio.move_on_after(0):
        await sleeping.follow(print)
    fleet.children.append(Child(plan.brokers[0], sleeping, reported=Ready("127.0.0.1:1")))
    with trio.fail_after(10):
        assert not await fleet.stop(), "sleep does not end with 0"
    assert sleeping.returncode == -signal.SIGTERM


@pytest.mark.parametrize("is_restarted", [False, True], ids=["waits", "starts again"])
async def test_stop_before_a_killed_child_is_back_is_clean(
    tmp_path: Path, is_restarted: bool
) -> None:
    plan = plan_of(tmp_path)
    fleet = Fleet(plan, {}, lambda *_: None, lambda *_: None, restart_after_s=30)
    child = Child(plan.brokers[0], await start_server(["sleep", "60"], os.environ))
    fleet.children.append(child)
    if not is_restarted:
        os.kill(child.pid, signal.SIGKILL)
        await child.process.wait()
        child.ended.set()
    assert await fleet.stop()


def test_configuration_error_in_a_task_is_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    """It leaves the nurseries inside exception groups."""

    async def start(*_: object) -> None:
        raise ConfigError("ca_file ca.pem: damaged")

    monkeypatch.setattr(Fleet, "start", start)
    result = invoke("up", "--ephemeral", "--nameserver-port", "0", "--broker-port", "0", code=1)
    assert result.stderr == "error: ca_file ca.pem: damaged\n"
