"""Pauses a pair's automatic failover during a drill that tests manual recovery.

If an operator or the drill's own commands are to recover the pair, it must not fail over by itself
first. Such a run has `takeover == "paused"`. session.py wraps every drill in `paused`, which does
nothing for the other runs.
"""

import shlex
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import ClientError
from broker_trio.model.pair import SUSPEND_S_MAX
from broker_trio.ops.drill.conductor.sequence import STEADY_TRIES
from broker_trio.ops.drill.records import DrillRun
from broker_trio.remoting.client import Unreachable

SPARE_S: Final = 120.0


@asynccontextmanager
async def paused(
    cluster: Cluster, run: DrillRun, say: Callable[[str], None]
) -> AsyncIterator[None]:
    """Pause while the block runs, if the run needs that. Raises the errors of `Calls.ask`.

    If this process is killed, the pause expires by itself, after the fault has been reverted.
    """
    if run.failover_mode != "paused":
        yield
        return
    # Long enough for the wait for steady sends, and then until a timer reverts the fault.
    seconds = min(STEADY_TRIES * run.steady_s + run.revert_s + SPARE_S, SUSPEND_S_MAX)
    pairs = cluster.admin.pairs
    view = await pairs.look(run.pair, within_s=cluster.calls.timeout_s)
    try:
        await pairs.pause(view, seconds)
        yield
    finally:
        with trio.CancelScope(shield=True):
            try:
                await pairs.pause(view, 0)
            except (ClientError, Unreachable) as error:
                say(
                    f"{run.pair} stays paused for up to {seconds:.0f} s: {error}; "
                    f"run broker-trio pair resume {shlex.quote(run.pair)}"
                )
