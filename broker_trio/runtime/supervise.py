"""Starts a server's services in order, stops them in reverse, and turns a crash into an exit code.

The commands in cli/servers/ call `run_role` with a *role*, which is a whole server such as a
broker, and exit with the result. A role groups its services into *stages* for `run_stages`:

    stages   [ store, dispatcher ]  [ listeners, registrar ]        started left to right,
                                                                    stopped right to left

    run_role:  signal ──> stopping ──> last stage cancelled and awaited ──> … ──> first ──> exit 0
                              └── grace_s later, or at a second signal: all services are cancelled

A service is an `async def run(*, task_status)` that calls `started` once it serves; only then does
the next stage start. Cancelling a service stops it. Its last work (a flush, an unregistration) goes
into a `finally` under a shield *with a deadline*; the services of earlier stages still run
meanwhile. A service may return early only if it has nothing left to do. If a signal comes during
the start, the service that is just starting is cancelled, later ones never start, and those that
already serve are stopped.

Two tasks report to systemd. One keeps extending the start timeout, so that a start may take any
time. The other feeds the watchdog. Both run on the event loop, so they fall silent if the loop
hangs, and systemd then stops the server.

An exception of any service cancels all others and stops the process with a code for its unit:

    0    stopped as asked
    1    a defect, or the grace ran out: systemd restarts the server, which recovers its store;
         or it could not start, as with a bad setting, a taken port or a damaged store;
         or it stopped cleanly because its host has moved to another IP address than it listens on
    74   StoreFailed: a write or fsync failed, and a restart would only repeat it on a dying disk
         (the unit has RestartPreventExitStatus=74; EX_IOERR of sysexits)
"""

import os
import signal
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol

import structlog
import trio

from broker_trio.model.errors import ConfigError, StoreCorrupt, StoreFailed
from broker_trio.runtime.addresses.moves import wait_for_move
from broker_trio.runtime.clock import LoopClock
from broker_trio.runtime.host import share_heap_between_threads
from broker_trio.runtime.notify import Notifier
from broker_trio.runtime.pauses.garbage import GarbageSchedule
from broker_trio.runtime.pauses.huge_pages import use_huge_pages
from broker_trio.runtime.pauses.steps import StepWatch

EXIT_OK: Final = 0
EXIT_CRASHED: Final = 1
EXIT_STORE_FAILED: Final = 74
# A *sign* is a notification to systemd: that the server is alive, or that it is still starting.
SIGNS_A_WATCHDOG: Final = 3  # how often the watchdog is fed within one watchdog timeout
STARTING_SIGN_S: Final = 10.0  # the time between two signs during the start
STARTING_ALLOWED_S: Final = 60.0  # the time that each sign adds to systemd's start timeout

_log = structlog.get_logger()


class Service(Protocol):
    """A task that runs until it is cancelled and calls `started` once it serves."""

    # Any: services pass different values to `started`, which are dropped here.
    def __call__(self, *, task_status: trio.TaskStatus[Any]) -> Awaitable[object]: ...


class Role(Protocol):
    """A whole server: calls `started` when it is ready, and returns soon after `stopping`."""

    def __call__(
        self, stopping: trio.Event, *, task_status: trio.TaskStatus[None]
    ) -> Awaitable[None]: ...


async def run_stages(
    stages: Sequence[Sequence[Service]],
    stopping: trio.Event,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Start one stage after the other, wait for `stopping`, then stop the stages last to first.

    A cancel from outside cancels all stages at once.
    """
    if not stages:
        task_status.started()
        await stopping.wait()
        return
    async with trio.open_nursery() as nursery:
        for service in stages[0]:
            await nursery.start(service)
        await run_stages(stages[1:], stopping, task_status=task_status)
        nursery.cancel_scope.cancel()


def exit_code(error: BaseException) -> int:
    """The exit code: 74 if the error, a cause of it or one of its group is `StoreFailed`."""
    seen: BaseException | None = error
    while seen is not None:
        if isinstance(seen, StoreFailed):
            return EXIT_STORE_FAILED
        if isinstance(seen, BaseExceptionGroup):
            inner = [exit_code(one) for one in seen.exceptions]
            if EXIT_STORE_FAILED in inner:
                return EXIT_STORE_FAILED
        seen = seen.__cause__ or seen.__context__
    return EXIT_CRASHED


def find_cause(error: Exception) -> Exception:
    """Return the error of a group that explains the exit: a failed store, or else the first."""
    while isinstance(error, ExceptionGroup):
        error = max(error.exceptions, key=lambda one: exit_code(one) == EXIT_STORE_FAILED)
    return error


class _Supervisor:
    """Runs one server. A first signal stops it gracefully, and a second cancels it at once."""

    def __init__(
        self, name: str, grace_s: float, notifier: Notifier, on_ready: Callable[[], None]
    ) -> None:
        self.name = name
        self.grace_s = grace_s
        self.notifier = notifier
        self.on_ready = on_ready
        self.was_ready = False
        self.has_moved = False
        self.stopping = trio.Event()
        self.scope = trio.CancelScope()
        self.starting = trio.CancelScope()

    def stop(self, why: str) -> None:
        """Ask the server to stop within `grace_s`; a second call cancels it at once."""
        if self.stopping.is_set():
            self.scope.cancel()
            return
        self.stopping.set()
        self.starting.cancel()
        self.scope.deadline = trio.current_time() + self.grace_s
        self.notifier.stopping()
        _log.info("process.stopping", role=self.name, why=why, grace_s=self.grace_s)

    async def heed_signals(self, *, task_status: trio.TaskStatus[None]) -> None:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            task_status.started()
            async for number in signals:
                self.stop(signal.Signals(number).name)

    async def stop_if_moved(self, listen: str) -> None:
        """Stop the server if the host's IP address changes, so that a restart binds the new one."""
        why = await wait_for_move(listen)
        if not self.stopping.is_set():
            self.has_moved = True
            _log.error("process.address_changed", role=self.name, problem=why)
            self.notifier.status(f"stopped: {why}")
            self.stop("address changed")

    async def sign_of_start(self) -> None:
        """Extend systemd's start timeout until the server is ready.

        The first extension is sent at once, since on a busy host the imports may have taken most
        of the timeout.
        """
        while True:
            self.notifier.still_starting(STARTING_ALLOWED_S)
            await trio.sleep(STARTING_SIGN_S)

    async def sign_of_life(self) -> None:
        """Feed systemd's watchdog, if the unit has one. systemd arms it only after the start."""
        interval = self.notifier.watchdog_s
        while interval is not None:
            self.notifier.alive()
            await trio.sleep(interval / SIGNS_A_WATCHDOG)

    async def run(self, role: Role, listen: str) -> int:
        with self.scope:
            async with trio.open_nursery() as nursery:
                await nursery.start(self.heed_signals)
                nursery.start_soon(self.sign_of_life)
                if listen:
                    nursery.start_soon(self.stop_if_moved, listen)
                async with trio.open_nursery() as services:
                    with self.starting:
                        async with trio.open_nursery() as start:
                            start.start_soon(self.sign_of_start)
                            await services.start(role, self.stopping)
                            start.cancel_scope.cancel()
                    if not self.stopping.is_set():
                        self.was_ready = True
                        self.on_ready()
                        self.notifier.ready()
                        _log.info("process.ready", role=self.name)
                nursery.cancel_scope.cancel()
        if self.scope.cancelled_caught:
            _log.error("process.grace_exceeded", role=self.name, grace_s=self.grace_s)
            return EXIT_CRASHED
        return EXIT_CRASHED if self.has_moved else EXIT_OK


def _do_nothing() -> None:
    """The default of `on_ready`."""


async def supervise(
    name: str,
    role: Role,
    *,
    grace_s: float,
    notifier: Notifier,
    on_ready: Callable[[], None] = _do_nothing,
    listen: str = "",
) -> int:
    """Run a server on the running loop until it ends, by signal or crash; return its exit code.

    A server that returns by itself has done its work, and the code is 0. `listen` is the
    host:port that it binds, if any.
    """
    supervisor = _Supervisor(name, grace_s, notifier, on_ready)
    try:
        return await supervisor.run(role, listen)
    except Exception as error:  # noqa: BLE001 -- the process exits here, and logs the error
        cause = find_cause(error)
        code = exit_code(error)
        # A taken port or a damaged store is no defect: a traceback would only hide what to fix.
        is_refused = isinstance(cause, OSError | StoreCorrupt) and not supervisor.was_ready
        if isinstance(cause, ConfigError) or (is_refused and code == EXIT_CRASHED):
            notifier.status(f"cannot start: {cause}")
            _log.critical("process.cannot_start", role=name, problem=str(cause))
            return EXIT_CRASHED
        problem = f"{type(cause).__name__}: {cause}"
        notifier.status(f"crashed: {problem}")
        _log.critical("process.crashed", role=name, exit_code=code, problem=problem, exc_info=error)
        return code


def run_role(name: str, role: Role, *, grace_s: float, listen: str = "") -> int:
    """Run a server as the whole process; return its exit code."""
    share_heap_between_threads()  # With a heap for each thread, glibc would keep freed memory.
    notifier = Notifier(os.environ)

    def on_ready() -> None:
        use_huge_pages()
        # Measure the longest task steps, and run the garbage collector by our own schedule.
        StepWatch(GarbageSchedule(time.monotonic()).collect).install()

    async def main() -> int:
        return await supervise(
            name, role, grace_s=grace_s, notifier=notifier, on_ready=on_ready, listen=listen
        )

    return trio.run(main, clock=LoopClock())
