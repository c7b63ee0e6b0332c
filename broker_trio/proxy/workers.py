"""Runs the further workers of a proxy as child processes, which share its listening socket.

    stdout ─▶ a line of JSON twice a second: why the worker is not ready, its samples, and its
              nameservers
    stdin  ─▶ never written: at its end the worker stops, so that none outlives the first

The setting `workers` says how many workers there are. The first runs `ProxyWorkers`, which starts
the others and collects their reports for `/readyz`, `/configz` and `/metrics`. Each of the others
runs `report_to_first`.

A worker that exits is started again. Its counters stay in the sums, or they would seem to restart.
"""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.metrics.catalogue import CATALOGUE
from broker_trio.metrics.collector import Sample, sample
from broker_trio.metrics.families import MetricKind
from broker_trio.metrics.families_proxy import WORKER_CPU
from broker_trio.proxy.app import ProxyApp
from broker_trio.proxy.stats import summed
from broker_trio.runtime.children import start_server
from broker_trio.runtime.host import process_use

REPORT_S: Final = 0.5
SILENT_S: Final = 10.0
AGAIN_S: Final = 1.0
OF_SYSTEMD: Final = ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID")  # for the first worker only

log = structlog.get_logger("proxy")


class ProxyReport(msgspec.Struct, frozen=True):
    """The readiness and the metrics that a child worker writes as one line of JSON."""

    problems: list[str]
    samples: list[Sample]
    cpu_s: float = 0.0
    nameservers: tuple[str, ...] = ()


@final
class ProxyWorkers:
    """Runs the child workers. `command` starts one, which inherits the socket `descriptor`."""

    def __init__(
        self, count: int, command: Sequence[str], descriptor: int, environ: Mapping[str, str]
    ) -> None:
        self._command = command
        self._descriptor = descriptor
        self._environ = {name: text for name, text in environ.items() if name not in OF_SYSTEMD}
        self._numbers = range(2, count + 1)
        self._reports: dict[int, tuple[float, ProxyReport]] = {}
        self._retired: list[Sample] = []
        self._restarts = 0

    def problems(self) -> list[str]:
        found = []
        for number in self._numbers:
            at, report = self._reports.get(number, (0.0, None))
            if report is None or trio.current_time() - at > SILENT_S:
                found.append(f"worker {number} is starting, or does not respond")
            else:
                found += [f"worker {number}: {problem}" for problem in report.problems]
        return found

    def list_nameservers(self) -> dict[int, tuple[str, ...] | None]:
        """See `OtherWorkers`."""
        reported = {number: report.nameservers for number, (_, report) in self._reports.items()}
        return {number: reported.get(number) for number in self._numbers}

    def samples(self) -> Iterator[Sample]:
        yield sample("brokertrio_proxy_worker_restarts_total", self._restarts)
        yield sample(WORKER_CPU, process_use().cpu_s, "1")
        yield from self._retired
        for _, report in self._reports.values():
            yield from report.samples

    async def run(self, stopping: trio.Event) -> None:
        """Run the workers until `stopping` is set and all have exited. Cancelling kills them."""
        async with trio.open_nursery() as nursery:
            for number in self._numbers:
                nursery.start_soon(self._keep, number, stopping)

    async def _keep(self, number: int, stopping: trio.Event) -> None:
        while not stopping.is_set():
            exit_code = await self._run_once(number, stopping)
            _, last = self._reports.pop(number, (0.0, ProxyReport([], [])))
            counters = [one for one in last.samples if CATALOGUE[one.name].kind != MetricKind.GAUGE]
            self._retired = summed([*self._retired, *counters])
            with trio.move_on_after(AGAIN_S) as pause:
                await stopping.wait()
            if pause.cancelled_caught:
                self._restarts += 1
                log.error("proxy.worker_restarted", worker=number, exit_code=exit_code)

    async def _run_once(self, number: int, stopping: trio.Event) -> int:
        child = await start_server(self._command, self._environ, pass_fds=[self._descriptor])

        def note_report(line: bytes) -> None:
            report = msgspec.json.decode(line, type=ProxyReport)
            report.samples.append(sample(WORKER_CPU, report.cpu_s, str(number)))
            self._reports[number] = (trio.current_time(), report)

        async def stop_when_asked() -> None:
            await stopping.wait()
            child.close_stdin()

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(stop_when_asked)
                exit_code = await child.follow(note_report)
                nursery.cancel_scope.cancel()
        finally:
            await child.kill()
        return exit_code


async def report_to_first(app: ProxyApp, stopping: trio.Event) -> None:
    """In a further worker: write its lines, and set `stopping` at the end of its stdin."""

    async def write() -> None:
        with suppress(trio.BrokenResourceError):  # The first worker has died; stdin ends too.
            async with trio.lowlevel.FdStream(os.dup(sys.stdout.fileno())) as stdout:
                while True:
                    report = ProxyReport(
                        app.problems(), list(app.counted()), process_use().cpu_s, app.nameservers
                    )
                    await stdout.send_all(msgspec.json.encode(report) + b"\n")
                    await trio.sleep(REPORT_S)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        async with trio.lowlevel.FdStream(os.dup(sys.stdin.fileno())) as stdin:
            await stdin.receive_some()
        stopping.set()
