"""Collects tests once in a child process, and runs any list of them in a fork of that process.

Importing and collecting take seconds, and a fork takes milliseconds. The worker itself runs no
test, so each fork starts from the same state. Cosmic Ray's own runner is not used, because it edits
the source files and starts pytest for each mutant.
"""

import gc
import os
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import pairwise
from multiprocessing.connection import Connection, Pipe
from pathlib import Path

import coverage
import pytest

from tests.mutation import injection
from tests.mutation.mutants import Mutant

COLLECTION_LIMIT_S = 300.0
# Pytest would warn that it cannot rewrite the asserts of a package that is already imported.
PYTEST_OPTIONS = ("-q", "--assert=plain", "--tb=short", "-pno:randomly", "-pno:cacheprovider")

Lines = dict[str, list[int]]
"""The lines that ran, by module."""


class WorkerFailed(Exception):
    """The worker could not collect its tests, or has exited. The text is its output."""


@dataclass
class Run:
    """What became of a list of tests, which stops at its first failure."""

    passed: dict[str, tuple[float, Lines]] = field(default_factory=dict)
    failed: str = ""
    cause: str = ""
    is_timeout: bool = False
    needs_import: bool = False


@contextmanager
def _forked(serve: Callable[[Connection], object], stop: signal.Signals) -> Iterator[Connection]:
    """Run `serve` in a process group of its own, which gets `stop` at the end of the block."""
    ours, theirs = Pipe()
    if (pid := os.fork()) == 0:
        try:
            os.setpgid(0, 0)
            ours.close()
            serve(theirs)
        except Exception:  # noqa: BLE001  # a fork must not return into its parent's code
            traceback.print_exc()
        finally:
            sys.stdout.flush()
            os._exit(0)
    theirs.close()
    try:
        yield ours
    finally:
        with suppress(ProcessLookupError):
            os.killpg(pid, stop)
        ours.close()
        os.waitpid(pid, 0)


class _Tracer:
    """Records which lines of some modules run."""

    def __init__(self, modules: Sequence[str]) -> None:
        self._modules = {str(Path(module).absolute()): module for module in modules}
        self._coverage = coverage.Coverage(None, config_file=False, include=list(self._modules))
        self._coverage.set_option("run:disable_warnings", ["no-data-collected"])
        self._coverage.set_option("run:core", "ctrace")  # sysmon reports each line only once
        self._coverage.start()

    def take(self) -> Lines:
        """The lines since the last call."""
        data = self._coverage.get_data()
        files = data.measured_files()
        lines = {self._modules[file]: ran for file in files if (ran := data.lines(file))}
        if lines:
            data.purge_files(files)
        return lines

    def stop(self) -> None:
        self._coverage.stop()


class _Server:
    """The pytest plugin in the worker, which runs tests on request."""

    def __init__(self, parent: Connection, modules: Sequence[str], is_traced: bool) -> None:
        self._parent, self._modules = parent, modules
        self._tracer = _Tracer(modules) if is_traced else None
        self._failure = ""

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._failure += f"in its {report.when}: {report.longreprtext}"

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            return True
        injection.import_modules(self._modules)
        fast = [item for item in session.items if not item.get_closest_marker("medium")]
        self._items = {item.nodeid: item for item in fast}
        self._functions = injection.list_functions(self._modules)
        imported: Lines = {}
        if self._tracer:
            self._tracer.stop()
            imported = self._tracer.take()
        gc.freeze()
        gc.enable()
        self._parent.send((list(self._items), imported))
        while True:
            self._parent.send(self._supervise(*self._parent.recv()))

    def _supervise(self, limits: dict[str, float], mutant: Mutant | None, is_traced: bool) -> Run:
        def serve(pipe: Connection) -> None:
            is_ready = mutant is None or injection.inject_into_function(mutant, self._functions)
            pipe.send(is_ready)
            if is_ready:
                self._run(pipe, list(limits), _Tracer(self._modules) if is_traced else None)

        with _forked(serve, signal.SIGKILL) as pipe:
            if not pipe.recv():
                return Run(needs_import=True)
            passed = {}
            for test, limit_s in limits.items():
                if not pipe.poll(limit_s):
                    return Run(passed, test, f"no result in {limit_s:.1f} s", is_timeout=True)
                try:
                    failure, seconds, lines = pipe.recv()
                except EOFError:
                    failure = "its process exited"
                if failure:
                    return Run(passed, test, failure)
                passed[test] = seconds, lines
            return Run(passed)

    def _run(self, pipe: Connection, tests: list[str], tracer: _Tracer | None) -> None:
        for item, following in pairwise([*(self._items[test] for test in tests), None]):
            began = time.monotonic()
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            pipe.send((self._failure, time.monotonic() - began, tracer.take() if tracer else {}))
            if self._failure:
                return


@dataclass
class Worker:
    pipe: Connection
    tests: list[str]
    imported: Lines
    """The lines that ran before any test."""

    def run(
        self, limits: dict[str, float], mutant: Mutant | None = None, *, is_traced: bool = False
    ) -> Run:
        """Run the tests in `limits` in their order, each for at most its number of seconds."""
        self.pipe.send((limits, mutant, is_traced))
        return self.pipe.recv()


@contextmanager
def open_worker(
    files: Sequence[str], modules: Sequence[str], mutant: Mutant | None = None
) -> Iterator[Worker]:
    """Collect the fast tests of `files`, which import `mutant` in place of its module."""
    with tempfile.TemporaryDirectory() as scratch, Path(scratch, "output").open("w+") as output:

        def serve(pipe: Connection) -> None:
            for descriptor in (1, 2):
                os.dup2(output.fileno(), descriptor)
            signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that it ends its fork
            os.environ["BROKER_TRIO_NATIVE"] = "0"  # or C functions would run instead of mutants
            gc.disable()
            if mutant:
                injection.inject_at_import(mutant)
            server = _Server(pipe, modules, is_traced=mutant is None)
            pytest.main([*PYTEST_OPTIONS, f"--basetemp={scratch}/t", *files], [server])

        with _forked(serve, signal.SIGTERM) as pipe:
            if not pipe.poll(COLLECTION_LIMIT_S):
                raise WorkerFailed(f"no result in {COLLECTION_LIMIT_S:.0f} s")
            try:
                yield Worker(pipe, *pipe.recv())
            except EOFError:
                output.seek(0)
                raise WorkerFailed(output.read()) from None
