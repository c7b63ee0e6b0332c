"""`broker-trio hook` beside both replicas of a real pair."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.interop.armed_pair import FAILOVER, is_armed
from tests.interop.command_runs import run_command
from tests.interop.pairs import NAME, Pair
from tests.waiting import wait_for


@pytest.mark.parametrize("pair", [{"settings": {FAILOVER: "auto"}}], indirect=True, ids=["auto"])
def test_hook_follows_a_switchover_and_an_automatic_failover(pair: Pair, tmp_path: Path) -> None:
    runs = tmp_path / "runs"
    runs.touch()
    script = ["sh", "-c", f'echo "$HOOK_REPLICA $HOOK_ADDRESS" >> {runs}']
    a, b = f"{NAME}/1 {pair.a.address}", f"{NAME}/2 {pair.b.address}"

    def wait_for_runs(*expected: str) -> None:
        wait_for(lambda: runs.read_text().splitlines() == list(expected), f"the hooks {expected}")

    with ExitStack() as stack:
        hooks = []
        for server in (pair.a, pair.b):
            command = ["hook", "--config", str(server.directory / "config.toml"), *script]
            hook = subprocess.Popen(
                [sys.executable, "-m", "broker_trio", *command],
                env=os.environ | server.environment,
            )
            hooks.append(stack.enter_context(hook))
            stack.callback(hook.terminate)
        wait_for_runs(a)
        run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
        wait_for_runs(a, b)
        pair.wait_healthy(pair.b)
        wait_for(lambda: is_armed(pair, pair.a) and is_armed(pair, pair.b), "automatic failover")
        pair.b.stop(kill=True)
        wait_for_runs(a, b, a)
    assert [hook.returncode for hook in hooks] == [0, 0]
