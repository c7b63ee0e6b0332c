"""Starts, listens to and stops child processes: those of `up`, of a proxy, and of a worker.

    report pipe ─▶ lines from the child, such as that it is ready
    stdin       ◀─ of a server: held open and never written. When the parent dies, for whatever
                   reason, the child reads the end of file and stops. No server outlives its parent.

Whether and when a child is started again is the caller's decision. This module uses only AnyIO,
because a worker's supervisor runs on the event loop of its application.
"""

import os
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO, Final, final

import anyio
from anyio.abc import Process

READ_BYTES: Final = 64 << 10
LINE_BYTES_MAX: Final = 16 << 20  # a longer line is no report, and is dropped
LAST_LINES_S: Final = 0.2  # after a child's exit; a process that it forked may hold the pipe


@final
class ChildProcess:
    """A running child process. Whoever started it calls `follow` once."""

    def __init__(self, process: Process, report_fd: int, stdin_fd: int | None = None) -> None:
        self.pid = process.pid
        self._process = process
        self._report_fd = report_fd
        self._stdin_fd = stdin_fd

    @property
    def returncode(self) -> int | None:
        """None while it runs; negative if a signal ended it."""
        return self._process.returncode

    def is_scheduled(self) -> bool:
        """Whether it is known not to be suspended, by a signal or a debugger. Only Linux tells."""
        try:
            status = Path(f"/proc/{self.pid}/stat").read_bytes()
        except OSError:
            return False
        state = status.rpartition(b")")[2].split()[0]  # it follows the name, which may have blanks
        return state not in {b"T", b"t"}

    async def follow(self, on_line: Callable[[bytes], None]) -> int:
        """Call `on_line` with each line that the child reports, and return its exit code.

        Cancelling leaves the child running.
        """
        try:
            async with anyio.create_task_group() as reading:
                reading.start_soon(self._read_lines, on_line)
                exit_code = await self.wait()
                reading.cancel_scope.deadline = anyio.current_time() + LAST_LINES_S
        finally:
            os.close(self._report_fd)
        return exit_code

    async def _read_lines(self, on_line: Callable[[bytes], None]) -> None:
        unfinished = b""
        is_too_long = False
        while True:
            await anyio.wait_readable(self._report_fd)
            data = os.read(self._report_fd, READ_BYTES)
            if not data:
                return
            *lines, unfinished = (unfinished + data).split(b"\n")
            for line in lines:
                if not is_too_long:
                    on_line(line)
                is_too_long = False
            if len(unfinished) > LINE_BYTES_MAX:
                unfinished = b""
                is_too_long = True

    async def wait(self) -> int:
        """Wait until it has exited, and return its exit code."""
        exit_code = await self._process.wait()
        self.close_stdin()
        return exit_code

    def close_stdin(self) -> None:
        """Ask a server to stop. Unlike a signal, this also works while it is still starting."""
        if self._stdin_fd is not None:
            os.close(self._stdin_fd)
            self._stdin_fd = None

    def terminate(self) -> None:
        """Send SIGTERM, unless it has exited."""
        with suppress(ProcessLookupError):
            self._process.terminate()

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, unless it has exited."""
        with suppress(ProcessLookupError):
            self._process.send_signal(number)

    async def kill(self) -> int:
        """Send SIGKILL unless it has exited, and return its exit code, also when cancelled."""
        with suppress(ProcessLookupError):
            self._process.kill()
        with anyio.CancelScope(shield=True):
            await self.wait()
        assert self.returncode is not None
        return self.returncode


async def start_server(
    command: Sequence[str],
    environ: Mapping[str, str],
    *,
    log: IO[bytes] | None = None,
    pass_fds: Sequence[int] = (),
) -> ChildProcess:
    """Start one of our servers, which reports on its stdout. `log` replaces our stderr.

    It gets a session of its own, so that Ctrl-C at the terminal reaches only its parent, which
    stops its children in their order.
    """
    with ExitStack() as childs_ends, ExitStack() as our_ends:
        report_fd, stdout = _open_pipe(reader=our_ends, writer=childs_ends)
        stdin, stdin_fd = _open_pipe(reader=childs_ends, writer=our_ends)
        process = await anyio.open_process(
            command,
            stdin=stdin,
            stdout=stdout,
            stderr=log,
            env=environ,
            pass_fds=pass_fds,
            start_new_session=True,
        )
        our_ends.pop_all()
    return ChildProcess(process, report_fd, stdin_fd)


async def start_application(command: Sequence[str], report_variable: str) -> ChildProcess:
    """Start a user's program, which shares our terminal and our environment.

    It finds the descriptor for its reports in the variable `report_variable`.
    """
    with ExitStack() as childs_ends, ExitStack() as our_ends:
        report_fd, writing = _open_pipe(reader=our_ends, writer=childs_ends)
        process = await anyio.open_process(
            command,
            stdin=None,
            stdout=None,
            stderr=None,
            env={**os.environ, report_variable: str(writing)},
            pass_fds=[writing],
        )
        our_ends.pop_all()
    return ChildProcess(process, report_fd)


async def stop_all(children: Sequence[ChildProcess], grace_s: float) -> list[int]:
    """Send SIGTERM to all, kill those that are left after `grace_s`, and return the exit codes."""
    for child in children:
        child.terminate()
    with anyio.move_on_after(grace_s):
        for child in children:
            await child.wait()
    return [await child.kill() for child in children]


def _open_pipe(*, reader: ExitStack, writer: ExitStack) -> tuple[int, int]:
    """Open a pipe and return its two ends, which the stacks `reader` and `writer` close."""
    reading, writing = os.pipe()
    reader.callback(os.close, reading)
    writer.callback(os.close, writing)
    return reading, writing
