"""Lets the only busy connection of a program wait for its next bytes without a turn of the loop.

A turn costs half as much as a small request. So a task that has the loop to itself polls its socket
together with Trio's epoll descriptor, which is readable as soon as any other socket, thread or
signal needs the loop. It takes the ordinary turn instead if another task can run, a timer is about
to expire, it is cancelled, or its last turn is `TURN_S` ago. Nobody waits longer for it.

Outside the simulator, only this module reads Trio's internals; it changes none. Where they are
missing or the loop is not a plain one on Linux, every read takes its turn.
"""

import inspect
import select
from collections.abc import Callable
from typing import Any, Final, final

import trio

WAIT_MS: Final = 1  # for one read; a connection with longer gaps is not busy
WAIT_S: Final = WAIT_MS / 1_000
TURN_S: Final = 0.002


@final
class ReadShortcut:
    """Belongs to one event loop, and does nothing until `enable` is called."""

    def __init__(self) -> None:
        self._loop: _LoopInternals | None = None
        self._number = -1  # the socket that asked last
        self._asked_at = self._turn_at = 0.0
        self._step: tuple[object, int] | None = None
        self._alone: list[tuple[int, int]] = []  # what a poll returns if only the socket is ready

    def enable(self, after_step: Callable[[trio.lowlevel.Task], None]) -> bool:
        """Whether this loop allows it. `after_step` is called where a turn would end the step."""
        try:
            self._loop = _LoopInternals()
        except (AttributeError, LookupError, TypeError):
            return False
        self._after_step, self._poller = after_step, select.poll()
        self._poller.register(self._loop.epoll, select.POLLIN)
        return True

    def wait(self, number: int) -> bool:
        """True if this socket is readable and nothing else wants the loop. Else take a turn."""
        loop = self._loop
        if number != self._number or loop is None:  # with several busy ones, a poll is in vain
            self._number = number
            return False
        runner, task = loop.runner, loop.context.task
        self._after_step(task)
        now = loop.now()
        before, self._asked_at = self._asked_at, now
        if runner.runq or task._cancel_status.effectively_cancelled:  # noqa: SLF001
            return False
        step = (task, task._schedule_points)  # noqa: SLF001
        if step != self._step:
            if now - before > WAIT_S or loop.rest_of_pass():
                return False
            self._step, self._turn_at = step, now + TURN_S
            self._watch(number)
        if now + WAIT_S > loop.next_deadline() or now > self._turn_at:
            return False
        return self._poller.poll(WAIT_MS) == self._alone

    def _watch(self, number: int) -> None:
        for old, _ in self._alone:
            self._poller.unregister(old)
        self._poller.register(number, select.POLLIN)
        self._alone = [(number, select.POLLIN)]


@final
class _LoopInternals:
    """The private parts of the running loop. Raises one of the errors that `enable` expects."""

    def __init__(self) -> None:
        library: Any = trio
        run = library._core._run  # noqa: SLF001
        self.context: Any = run.GLOBAL_RUN_CONTEXT
        self.runner: Any = self.context.runner
        runner, task = self.runner, self.context.task
        self.epoll: int = runner.io_manager._epoll.fileno()  # noqa: SLF001
        self.now: Callable[[], float] = runner.clock.current_time
        self.next_deadline: Callable[[], float] = runner.deadlines.next_deadline
        frame = inspect.currentframe()
        while frame is not None and frame.f_code is not run.unrolled_run.__code__:
            frame = frame.f_back
        if frame is None or runner.is_guest or type(runner.clock) is not run.SystemClock:
            raise LookupError("not a plain loop")
        self._frame = frame
        # Whatever `wait` reads is tried here, so that another version of Trio cannot fail there.
        len(runner.runq), len(self.rest_of_pass())
        int(task._schedule_points), bool(task._cancel_status.effectively_cancelled)  # noqa: SLF001

    def rest_of_pass(self) -> list[object]:
        """The tasks that run after this one in this pass: they have left the run queue already."""
        tasks: list[object] = self._frame.f_locals["batch"]
        return tasks


_SHORTCUT: Final = trio.lowlevel.RunVar[ReadShortcut | None]("shortcut")


def read_shortcut() -> ReadShortcut:
    """That of the running loop."""
    shortcut = _SHORTCUT.get(None)
    if shortcut is None:
        shortcut = ReadShortcut()
        _SHORTCUT.set(shortcut)
    return shortcut
