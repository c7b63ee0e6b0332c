"""Which children `up` starts again if they end before they were ready."""

import sys
from pathlib import Path
from typing import Any

import pytest
import trio

from broker_trio.cli.up import children
from broker_trio.runtime.children import start_server
from tests.unit.cli.up.plans import plan_of

pytestmark = pytest.mark.medium
SERVER = """print('{"address": "127.0.0.1:1"}', flush=True); import time; time.sleep(100)"""


@pytest.mark.parametrize(
    ("ending", "is_restarted"),
    [
        ("import os; os.kill(os.getpid(), 15)", True),
        ("import os; os.kill(os.getpid(), 9)", True),
        ("raise SystemExit(0)", True),
        ("raise SystemExit(1)", False),
    ],
)
def test_a_child_that_is_stopped_while_it_starts_is_started_again(
    ending: str, is_restarted: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scripts = [ending]

    async def start(_command: list[str], *more: Any, **options: Any) -> Any:
        script = scripts.pop() if scripts else SERVER
        return await start_server([sys.executable, "-c", script], *more, **options)

    async def start_fleet() -> tuple[bool, list[int | None]]:
        plan = plan_of(tmp_path)
        fleet = children.Fleet(plan, {}, lambda *_: None, lambda _: None, restart_after_s=0.01)
        async with trio.open_nursery() as nursery:
            await fleet.start(nursery)
            found = fleet.failed, [child.exit_code for child in fleet.children]
            await fleet.stop()
        return found

    monkeypatch.setattr(children, "start_server", start)
    failed, exit_codes = trio.run(start_fleet)
    assert (failed, set(exit_codes)) == ((False, {None}) if is_restarted else (True, {1}))
