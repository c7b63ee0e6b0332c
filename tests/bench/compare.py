"""Measures ours beside Apache RocketMQ, NATS and Redis, and writes docs/benchmarks/README.md.

    uv run python -m tests.bench.compare [--only GROUP] [--rounds 3] [--scale 1]

Page and data are saved after each group. The exit code is 1 if a load failed.
"""

import argparse
import os
import platform
import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

import msgspec

from broker_trio import __version__
from broker_trio.native import WHY_MISSING
from tests.bench import features, java_load, lifecycle, light, peers
from tests.bench.compare_page import Group, table, with_table
from tests.bench.turns import Effort

DIRECTORY = peers.ROOT / "docs" / "benchmarks"
GROUPS = {
    "java": java_load.rows,
    "start": lifecycle.rows,
    "features": features.rows,
    "light": light.rows,
}


def missing(name: str) -> str | None:
    """Why that group cannot be measured here, or None."""
    if name != "light":
        return peers.missing()
    absent = [program for program in light.PROGRAMS if shutil.which(program) is None]
    return f"not on the PATH: {', '.join(absent)}" if absent else None


def machine() -> str:
    """Our version, and what it runs on."""
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    whose = " of the system" if sys.base_prefix == "/usr" else ""
    return (
        f"{__version__} on {len(os.sched_getaffinity(0))} cores ({platform.machine()}), "
        f"{memory:.0f} GiB, "
        f"Linux {platform.release().partition('-')[0]}, Python {platform.python_version()}{whose} "
        f"{'without' if WHY_MISSING else 'with'} the C module"
    )


def busy_cores() -> float:
    """How many cores other programs use during the next second."""

    def used_s() -> float:
        user_nice_system = Path("/proc/stat").read_text().split()[1:4]
        return sum(map(int, user_nice_system)) / os.sysconf("SC_CLK_TCK")

    before = used_s()
    time.sleep(1)
    return round(used_s() - before, 2)


def measure(name: str, effort: Effort) -> Group:
    before = busy_cores()
    with tempfile.TemporaryDirectory(prefix="broker-trio-bench-") as directory:
        rows = GROUPS[name](Path(directory), effort)
        return Group(machine(), effort.rounds, max(before, busy_cores()), rows)


def save(measured: dict[str, Group]) -> None:
    """Replace these groups in the data and on the page, and keep the others."""
    data, page = DIRECTORY / "compare.json", DIRECTORY / "README.md"
    known = msgspec.json.decode(data.read_bytes(), type=dict[str, Group]) if data.exists() else {}
    known |= measured
    groups = {name: known[name] for name in GROUPS if name in known}
    data.write_bytes(msgspec.json.format(msgspec.json.encode(groups), indent=1) + b"\n")
    page.write_text(with_table(page.read_text(), groups))


def main(arguments: list[str] | None = None) -> dict[str, Group]:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--only", choices=GROUPS, action="append", help="keep the other groups")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--scale", type=float, default=1.0, help="of the messages; below 1 nothing is saved"
    )
    options = parser.parse_args(arguments)
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be above 0")
    names = options.only or list(GROUPS)
    for name in names:
        if reason := missing(name):
            sys.exit(f"{name}: {reason}. See docs/benchmarks/README.md, or choose with --only.")
    groups, failures = {}, []
    for name in names:
        try:
            groups[name] = measure(name, Effort(options.rounds, options.scale))
        except Exception:  # noqa: BLE001 -- it is reported, and the other groups still run
            failures.append(f"--only {name} was not measured: see the traceback above")
            traceback.print_exc()
            continue
        failures += [f"{row.what}: {why}" for row in groups[name].rows for why in row.failures()]
        if options.scale >= 1:
            save(groups)
    sys.stdout.write(table(groups))
    if failures:
        sys.exit("\n".join(failures))
    return groups


if __name__ == "__main__":
    main()
