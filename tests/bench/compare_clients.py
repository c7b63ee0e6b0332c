"""The Python client beside others, all against one broker of ours, alternating in one run.

    uv run python -m tests.bench.compare_clients [--rounds 3] [--quick] [--only WORD] [--out F]

    python      this package on Trio; `python, asyncio`: the same on asyncio
    java        Apache's client 5.4.0, in one JVM that runs each load three times before it counts
    librocketmq `rocketmq` 0.4.4 of the package index: Python over Apache's C++ client

No pure-Python client of the remoting protocol is on the index (looked at in November 2026): those
in pure Python speak the gRPC protocol of Apache's proxy, others start a JVM (JPype) or are wrappers
of the C++ library. Of these, `rocketmq` 0.4.4 brings its library along and installs; it is put into
an environment of its own under the cache directory, and left out, with the reason, where
that fails.

A run without `--quick` and `--only` writes its table into docs/benchmarks/client.md.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from tests.bench import java_load, peers
from tests.bench.compare import busy_cores, machine
from tests.bench.turns import say

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs" / "benchmarks" / "client.md"
BEGIN, END = "<!-- compare_clients begins -->\n", "<!-- compare_clients ends -->\n"
CACHE = Path.home() / ".cache" / "broker-trio-peers" / "librocketmq"
PEER = "rocketmq==0.4.4"
LIBRARY_COUNT = 0.15  # its share of the messages: it is slower
JAVA_WARM_RUNS = 3
TITLES = {
    "python": "Python, Trio",
    "python, asyncio": "Python, asyncio",
    "java": "Java 5.4.0",
    "librocketmq": "`rocketmq` 0.4.4",
}

# `warmup` is for the Python processes, which are new in each run.
ROWS = {
    "64 sends in flight": ("produce", {"tasks": 64, "count": 100_000, "warmup": 5_000}),
    "one send at a time": ("produce", {"tasks": 1, "count": 4_000, "warmup": 1_000}),
    "batches of 32, 4 in flight": (
        "produce",
        {"tasks": 4, "batch": 32, "count": 128_000, "warmup": 6_400},
    ),
    "catch-up consuming": ("consume", {"count": 128_000}),
}


class Clients:
    """Everybody who can be measured, by name, against one broker."""

    def __init__(self, broker, java, scale):
        self.broker, self.java, self.scale = broker, java, scale
        self.library, self.why_not = library()
        self.runs = 0

    def names(self, kind, options):
        """Who takes part in this row."""
        found = ["python", "python, asyncio", "java"]
        if self.library and kind == "produce" and "batch" not in options:
            found.append("librocketmq")
        return found

    def measure(self, name, kind, options):
        """One run; its figures."""
        self.runs += 1
        options = {
            key: max(1_000, int(value * self.scale)) if key in {"count", "warmup"} else value
            for key, value in options.items()
        }
        catch_up = {"topic": "Catch", "group": f"catch_{self.runs}"}
        options = ({"topic": "Clients"} if kind == "produce" else catch_up) | options
        if name == "java":
            return self._java(kind, options)
        if name == "librocketmq":
            return self._librocketmq(options)
        words = [word for key, value in options.items() for word in (f"--{key}", str(value))]
        backend = "asyncio" if name.endswith("asyncio") else "trio"
        return self._python(kind, *words, "--backend", backend)

    def _java(self, kind, options):
        load = f"{kind} topic={options['topic']}"
        if kind == "produce":
            load += f" threads={options['tasks']} batch={options.get('batch', 1)}"
        run = java_load.run(self.java, self.broker, load, options["count"])
        return {"per_second": run.figure, "client_cpu_us": run.loader_us}

    def _python(self, kind, *words):
        nameserver = self.broker.nameserver
        return read_report(
            [sys.executable, "-m", "tests.bench.client_load", kind, "--nameserver", nameserver,
             *words]
        )  # fmt: skip

    def _librocketmq(self, options):
        count, warmup = (int(options[key] * LIBRARY_COUNT) for key in ("count", "warmup"))
        script = Path(__file__).with_name("client_librocketmq.py")
        numbers = (options["tasks"], count, warmup)
        return read_report(
            [self.library, script, self.broker.nameserver, options["topic"], *map(str, numbers)]
        )


def read_report(command):
    """The JSON line that a load prints."""
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=600, check=False, cwd=ROOT
    )
    if done.returncode:
        raise RuntimeError(f"{command}: {done.stderr[-2000:]}")
    return peers.checked(json.loads(done.stdout.splitlines()[-1]))


def library():
    """(its interpreter, None), or (None, why there is none)."""
    python = CACHE / "bin" / "python"
    if not python.exists():
        for words in (["venv", str(CACHE)], ["pip", "install", "--python", str(python), PEER]):
            done = subprocess.run(["uv", *words], capture_output=True, text=True, check=False)
            if done.returncode:
                return None, done.stderr.strip().splitlines()[-1]
    done = subprocess.run(
        [python, "-c", "import rocketmq.client"], capture_output=True, text=True, check=False
    )
    if done.returncode:
        return None, (done.stderr.strip().splitlines() or ["ended at once"])[-1]
    return python, None


def run_row(clients, row, rounds):
    """The runs of each client and their medians; who begins changes with each round."""
    kind, options = ROWS[row]
    if kind == "consume":
        fill = {"topic": "Catch", "tasks": 4, "batch": 32, "count": options["count"]}
        clients.measure("java", "produce", fill)
    for _ in range(JAVA_WARM_RUNS):
        say(f"{row}: java warms up, {shown([clients.measure('java', kind, options)])}")
    runs = {name: [] for name in clients.names(kind, options)}
    for attempt in range(rounds):
        for name in runs if attempt % 2 == 0 else reversed(runs):
            runs[name].append(clients.measure(name, kind, options))
            say(f"{row}: {name} {shown(runs[name][-1:])}")
    rates = {name: median(taken, "per_second") for name, taken in runs.items()}
    return {"row": row, "per_second": rates, "runs": runs}


def median(runs, figure):
    return statistics.median(one[figure] for one in runs)


def shown(runs):
    return f"{median(runs, 'per_second'):,.0f}/s, {median(runs, 'client_cpu_us'):.0f} µs"


def table(document):
    """The results in Markdown, and the conditions of the run."""
    rows = [["load", *TITLES.values(), "Trio : Java", "asyncio : Java"]]
    rows.append(["---"] * len(rows[0]))
    for result in document["results"]:
        runs, rates = result["runs"], result["per_second"]
        figures = [shown(runs[name]) if name in runs else "–" for name in TITLES]
        ratios = [f"{rates[name] / rates['java']:.2f}" for name in ("python", "python, asyncio")]
        rows.append([result["row"], *figures, *ratios])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows) + (
        f"\nVersion {document['machine']}. Rounds: {document['rounds']}. "
        f"Other processes used {document['busy_cores']:.1f} cores before the run.\n"
    )


def main(arguments=None):
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="a twentieth of it, one round")
    parser.add_argument("--only", default="", help="the rows whose name has this word")
    parser.add_argument("--out", type=Path, help="a file for all runs, as JSON")
    options = parser.parse_args(arguments)
    reason = peers.missing()
    if reason:
        sys.exit(reason)
    busy = busy_cores()
    scale, rounds = (0.05, 1) if options.quick else (1.0, options.rounds)
    with (
        tempfile.TemporaryDirectory(prefix="broker-trio-bench-") as directory,
        ExitStack() as stack,
    ):
        broker = peers.start_ours(Path(directory) / "ours")
        stack.callback(broker.stop)
        peers.wait_route(broker)
        java = java_load.start_client(stack, Path(directory), {})
        # A cold JVM may time out on its first connection, so these sends are not checked.
        java.ask(f"produce topic=Clients threads=1 namesrv={broker.nameserver} count=9 warmup=0")
        clients = Clients(broker, java, scale)
        if clients.why_not:
            say(f"{PEER} is left out: {clients.why_not}")
        results = [run_row(clients, row, rounds) for row in ROWS if options.only in row]
    document = {
        "machine": machine(), "busy_cores": busy, "rounds": rounds, "scale": scale,
        "results": results,
    }  # fmt: skip
    sys.stdout.write(table(document))
    if not options.quick and not options.only:
        before, rest = PAGE.read_text().split(BEGIN)
        PAGE.write_text(before + BEGIN + table(document) + rest[rest.index(END) :])
    if options.out:
        options.out.write_text(json.dumps(document, indent=1) + "\n")
    return document


if __name__ == "__main__":
    main()
