"""Runs the operator's command each time the broker on this host becomes the master of its pair.

The hook is a process of its own that polls the broker, because a broker never starts a command. The
command comes from this process's arguments, and only the epoch's number comes from the network.

An epoch's record names its master and the previous epoch.
"""

import contextlib
import functools
import os
import signal
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, final

import structlog
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.failover.local import local_status
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import LEADING, Epoch, EpochRecord, MemberStatus
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime import host
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.network import RealNetwork
from broker_trio.runtime.tls import openssl

POLL_S: Final = 0.25
RESPONSE_S: Final = 2.0
RETRY_S: Final = 5.0

log = structlog.get_logger()


def continues(record: EpochRecord, last: Epoch | None) -> bool:
    """Whether no other replica can have been the master between the epoch `last` and this record.

    A master also starts a new epoch when it loses its slave, regains it, or restarts. A gap in the
    epochs counts as a change of master, because an extra run of the hook is harmless and a missed
    one is not.
    """
    if last is None:
        return False
    return record.epoch == last or (
        record.prev == last and record.epoch.counter == last.counter + 1
    )


@final
class MasterHook:
    """Polls a broker, and calls `attempt` with the epoch until it succeeds or the role ends."""

    def __init__(
        self,
        ask: Callable[[], Awaitable[MemberStatus]],
        attempt: Callable[[int], Awaitable[str]],
    ) -> None:
        self._ask = ask
        self._attempt = attempt
        self._last: Epoch | None = None  # the newest epoch in which the broker was seen as master
        self._running: trio.CancelScope | None = None
        self._is_done = False
        self._problem = ""

    async def run(self, stopping: trio.Event) -> None:
        """Follow the broker until `stopping` is set."""
        async with trio.open_nursery() as nursery:
            while not stopping.is_set():
                self._follow(await self._masters_record(), nursery)
                await trio.sleep(POLL_S)
            nursery.cancel_scope.cancel()

    async def _masters_record(self) -> EpochRecord | None:
        """The broker's epoch record if it is the master with a lease."""
        try:
            with trio.fail_after(RESPONSE_S):
                status = await self._ask()
        except (Unreachable, Refused, RemoteProtocolError, trio.TooSlowError) as error:
            problem = str(error) or "no response in time"
            if problem != self._problem:
                log.warning("hook.unanswered", problem=problem)
            self._problem = problem
            return None
        self._problem = ""
        return status.kept.established if status.kept and status.state in LEADING else None

    def _follow(self, record: EpochRecord | None, nursery: trio.Nursery) -> None:
        """Start or cancel the command after a poll. `record` is None unless the broker is master.

        not master, or no response    cancel a running command
        newly the master (`is_new`)   cancel a running command, and start it anew
        still the master              start the command unless it is running or has succeeded
        """
        is_new = record is not None and not continues(record, self._last)
        # The other replica may have become the master since the command began. If the command went
        # on, it could undo what the command on that replica's host has done.
        if self._running is not None and (record is None or is_new):
            log.warning("hook.cancelled")
            self._running.cancel()
            self._running = None
        if record is None:
            return
        self._last = record.epoch
        self._is_done = self._is_done and not is_new
        if not self._is_done and self._running is None:
            self._running = trio.CancelScope()
            nursery.start_soon(self._insist, record.epoch.counter, self._running)

    async def _insist(self, epoch: int, scope: trio.CancelScope) -> None:
        with scope:
            while problem := await self._attempt(epoch):
                log.error("hook.failed", epoch=epoch, problem=problem, retry_s=RETRY_S)
                await trio.sleep(RETRY_S)
            if self._running is scope:
                self._running = None
                self._is_done = True
                log.info("hook.done", epoch=epoch)


async def run_command(
    command: Sequence[str], config: BrokerConfig, timeout_s: float, epoch: int
) -> str:
    """Run the command once. Return why it failed, or ""."""
    variables = {
        "HOOK_CLUSTER": config.cluster_name,
        "HOOK_BROKER_NAME": config.broker_name,
        "HOOK_REPLICA": f"{config.broker_name}/{config.replication.replica_id}",
        "HOOK_ADDRESS": config.address or config.listen,
        "HOOK_EPOCH": str(epoch),
    }

    async def kill_with_children(process: trio.Process) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    try:
        with trio.move_on_after(timeout_s):
            done = await trio.run_process(
                command,
                stdin=subprocess.DEVNULL,
                env={**os.environ, **variables},
                check=False,
                start_new_session=True,
                deliver_cancel=kill_with_children,
            )
            return f"exit code {done.returncode}" if done.returncode else ""
    except OSError as error:
        return f"{command[0]}: {error.strerror}"
    return f"killed after {timeout_s:g} s"


async def run_hook(
    config: BrokerConfig,
    command: Sequence[str],
    timeout_s: float,
    stopping: trio.Event,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run the hook beside the broker with these settings."""
    attempt = functools.partial(run_command, command, config, timeout_s)
    async with local_status(
        config, RealClock(), RealNetwork(), host.read_file, openssl.load
    ) as ask:
        task_status.started()
        await MasterHook(ask, attempt).run(stopping)
