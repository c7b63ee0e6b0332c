"""Runs one case against a cluster, measures it, and checks that it has done its work."""

import json
import os
import re
import resource
import shlex
import subprocess
import time
from contextlib import ExitStack
from functools import cached_property, partial
from pathlib import Path
from urllib.request import urlopen

from broker_trio import __version__
from tests import releases
from tests.bench.benchmarks.commands import filling
from tests.bench.benchmarks.commands.cases import SCRAPE, Case
from tests.bench.benchmarks.commands.filling import Size
from tests.bench.harness import machine
from tests.bench.harness.run import Run
from tests.bench.harness.servers import AS_DEPLOYED, OurCluster, environment_for
from tests.bench.harness.turns import Figures
from tests.interop.clusters import ServerProcess, listens
from tests.ports import take_port

CASE_S_MAX = 120
LINE_BYTES = 100
INCOMPLETE = "This page is incomplete"
XDG_KINDS = ("CONFIG", "DATA", "STATE", "CACHE")


class CaseFailed(RuntimeError):
    """A case has not done its work, so its time means nothing."""


def check_output(case: Case, output: str, values: dict[str, object]) -> None:
    """Raise `CaseFailed` unless the output has what the case expects."""
    if INCOMPLETE in output and not case.is_sample:
        raise CaseFailed(output[output.index(INCOMPLETE) :][:1_000])
    if case.shows and not re.search(pattern := case.shows.format(**values), output):
        raise CaseFailed(f"no match of {pattern!r} in: {output[-1_000:]}")
    if case.lists:
        pattern, field = case.lists
        if (count := len(set(re.findall(pattern, output)))) != values[field]:
            raise CaseFailed(f"{count} of {values[field]} {field} are in: {output[-1_000:]}")


def read_children_cpu_s() -> float:
    """The CPU time of the child processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Operator(ExitStack):
    """A deployed pair, and the commands and the console of its version, in their own directory."""

    def __init__(self, run: Run, size: Size, version: str = __version__, **settings: str) -> None:
        super().__init__()
        self.size = size
        self.directory = run.make_directory()
        self.cluster = self.enter_context(
            run.start(OurCluster, is_pair=True, version=version, settings=AS_DEPLOYED | settings)
        )
        self._program = [releases.python_with(version), "-m", "broker_trio"]
        self._environment = environment_for(version) | {
            "BROKER_TRIO_NAMESERVER": self.cluster.nameserver.address,
            **{f"XDG_{kind}_HOME": str(self.directory) for kind in XDG_KINDS},
        }
        self._write_inputs()

    def _write_inputs(self) -> None:
        lines = (filling.make_body(number, LINE_BYTES) + b"\n" for number in range(self.size.lines))
        (self.directory / "lines.txt").write_bytes(b"".join(lines))
        entries = [{"name": f"new-{number}"} for number in range(self.size.changes)]
        (self.directory / "entries.json").write_text(json.dumps(entries))

    def _list_placeholders(self) -> dict[str, object]:
        timers = (filling.make_id(filling.TIMER, number) for number in range(self.size.changes))
        return self.size._asdict() | {
            "nameserver": self.cluster.nameserver.address,
            "config": self.cluster.plan.brokers[1].config,  # Backups are the slave's work.
            "backup": max(self.directory.glob("backups/*/"), default=None),
            "timer_ids": " ".join(timers),
            "transactions_left": self.size.transactions - 2,  # after a commit and a rollback
        }

    @cached_property
    def _console(self) -> ServerProcess:
        address = f"127.0.0.1:{take_port()}"
        command = [*self._program, "console", "--listen", address]
        console = ServerProcess(command, address, self.directory, self._environment, listens)
        self.callback(console.start().stop, kill=True)
        return console

    def time(self, case: Case, *options: str) -> Figures:
        """Measure a case. `cpu_s` is the CPU time of the command, or of the console."""
        values = self._list_placeholders()
        arguments = case.arguments.format(**values)
        read_cpu_s = read_children_cpu_s
        if case is SCRAPE:
            perform = partial(self.cluster.get, self.cluster.master, arguments)
        elif case.subject.startswith("GET "):
            perform = partial(self._get_page, arguments)
            read_cpu_s = partial(machine.cpu_s, self._console.pid)
        else:
            words = [*case.subject.split(), *shlex.split(arguments), *options]
            perform = partial(self._run_command, case, words)
        clocks = {
            "s": time.monotonic,
            "cpu_s": read_cpu_s,
            "master_cpu_s": partial(machine.cpu_s, self.cluster.master.pid),
        }
        with filling.connect_clients(self.cluster, self.size.clients if case.has_clients else 0):
            before = {name: read() for name, read in clocks.items()}
            output = perform()
            figures = {name: read() - before[name] for name, read in clocks.items()}
        check_output(case, output, values)
        return figures

    def _get_page(self, path: str) -> str:
        with urlopen(f"http://{self._console.address}{path}", timeout=CASE_S_MAX) as response:
            return response.read().decode()

    def _run_command(self, case: Case, words: list[str]) -> str:
        """Input and output are files, so that no work of this process slows the command."""
        output = self.directory / "output.txt"
        source = self.directory / case.stdin if case.stdin else Path(os.devnull)
        with source.open("rb") as reading, output.open("wb") as writing:
            done = subprocess.run(
                [*self._program, *words],
                stdin=reading, stdout=writing, stderr=subprocess.PIPE, text=True, check=False,
                cwd=self.directory, env=os.environ | self._environment, timeout=CASE_S_MAX,
            )  # fmt: skip
        text = output.read_text()
        is_verdict = case.is_verdict and done.returncode == 1 and "incomplete:" not in done.stderr
        if done.returncode != 0 and not is_verdict:
            raise CaseFailed(f"exit code {done.returncode}: {text[-1_000:]}{done.stderr[-1_000:]}")
        return text
