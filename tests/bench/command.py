"""Measures benchmarks, and writes their tables into docs/benchmarks.

A benchmark that fails leaves its page as it is. The others still run, and the exit code is 1.
"""

import argparse
import os
import sys
import traceback
from collections.abc import Sequence
from pathlib import Path

import pytest

from broker_trio.runtime.host import raise_open_files
from tests.bench.benchmarks.catalogue import BENCHMARKS
from tests.bench.harness import machine, pages
from tests.bench.harness.run import Run, say


def parse_arguments(arguments: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=__doc__)
    add = parser.add_argument
    add("names", nargs="+", choices=[*BENCHMARKS, "all"], metavar="NAME", help="%(choices)s")
    add("--quick", action="store_true", help="a smoke test: one small round, and no page changes")
    add("--json", type=Path, metavar="FILE", help="append a line for each turn and each table")
    add(
        "--only", action="append", default=[], metavar="CASE",
        help="time only the commands or pages that begin so, such as dlq, and change no page",
    )  # fmt: skip
    options = parser.parse_args(arguments)
    if options.only and not all(name.startswith("commands") for name in options.names):
        parser.error("--only is for the benchmarks commands and commands-release")
    if not options.quick and len(os.sched_getaffinity(0)) < 2:
        parser.error("a measurement needs two cores; --quick runs on one")
    return options


def measure(
    name: str, *, is_quick: bool, json_file: Path | None = None, only: Sequence[str] = ()
) -> pages.Table:
    raise_open_files()
    with Run(name, is_quick=is_quick, json_file=json_file, only=only) as run:
        if is_quick:
            run.notes.append("**A quick run: these figures mean nothing.**")
        else:
            busy = machine.measure_busy_cores()
            run.notes.append(f"Other processes used {busy:.1f} cores before the run.")
        table = BENCHMARKS[name](run)
        run.save(table=table._asdict(), notes=run.notes)
        block = pages.format_block(name, table, run.notes)
        sys.stdout.write(block)
        sys.stdout.flush()
        if run.failures:
            raise RuntimeError(f"the table lacks what has failed: {'; '.join(run.failures)}")
        if not is_quick and not only:
            pages.write_block(name, block)
    return table


def main(arguments: list[str] | None = None) -> int:
    options = parse_arguments(arguments)
    failed = []
    for name in BENCHMARKS if "all" in options.names else options.names:
        try:
            measure(name, is_quick=options.quick, json_file=options.json, only=options.only)
        except pytest.skip.Exception as missing:  # The tests' helpers report a missing tool so.
            say(f"{name}: {missing}. See docs/benchmarks/README.md.")
            failed.append(name)
        except Exception:  # noqa: BLE001 -- it is printed, and decides the exit code
            traceback.print_exc()
            failed.append(name)
    if failed:
        say(f"not measured: {', '.join(failed)}")
    return 1 if failed else 0
