"""Measures how cost grows with what a broker holds, and writes docs/benchmarks/growth.md.

    python -m tests.bench.growth [--only AXIS] [--size N]

Each axis rewrites its own section of the page, and its picture. The exit code is 1 if a step at the
largest size took longer than 50 ms.
"""

import argparse
import os
import platform
import re
import shutil
import sys
import tempfile
from pathlib import Path

from broker_trio import __version__
from broker_trio.runtime.host import raise_open_files
from broker_trio.runtime.pauses.steps import label_of
from tests.bench import growth_axes
from tests.bench.growth_plot import number, plots
from tests.bench.growth_rig import Meter
from tests.bench.tables import Cluster

PAGE = Path(__file__).parents[2] / "docs/benchmarks/growth.md"
STEP_MS_MAX = 50
IDLE_S = 10  # most periodic work happens once in this time
SMALLER_IDLE_SHARE = 0.3  # of it below the largest size, whose steps alone are judged
FREE_GB_MIN = 25
AXES = {
    "topics": ("topics", (100, 1_000, 10_000)),
    "groups": ("groups", (100, 1_000, 5_000)),
    "connections": ("clients", (100, 1_000, 4_000)),
    "log": ("GB", (1, 4, 20)),
    "brokers": ("brokers", (1, 2, 4)),
}


def measure(axis, size, idle_s):
    with tempfile.TemporaryDirectory(prefix="broker-trio-growth-") as directory:
        cluster = Cluster(Path(directory), pair=False, brokers=size if axis == "brokers" else 1)
        meter = Meter(cluster, idle_s)
        try:
            getattr(growth_axes, axis)(meter, size)
        finally:
            cluster.stop(kill=True)
    meter.figures["longest step, ms"] = max(step for step, _, _ in meter.steps.values())
    return meter


def row(*cells):
    return f"| {' | '.join(cells)} |"


def section(axis, sizes, idle_s=IDLE_S):
    """Measure an axis; returns its text, its picture and the longest step at the largest size."""
    unit, meters, loads = AXES[axis][0], [], []
    for size in sizes:
        sys.stderr.write(f"{size:,} {unit}\n")
        share = 1 if size == sizes[-1] else SMALLER_IDLE_SHARE
        meters.append(measure(axis, size, share * idle_s))
        loads.append(os.getloadavg()[0])
    figures = {name: [each.figures[name] for each in meters] for name in meters[0].figures}
    _, task, _ = max(meters[-1].steps.values())
    iteration = max(whole for _, _, whole in meters[-1].steps.values())
    lines = [
        f"## {axis.capitalize()}\n",
        " ".join(getattr(growth_axes, axis).__doc__.split()),
        f"\n![The figures of the next table](growth-{axis}.svg)\n",
        row(unit, *(f"{size:,}" for size in sizes)),
        "|---|" + "---:|" * len(sizes),
        *(row(name, *map(number, values)) for name, values in figures.items()),
        f"\nAt {sizes[-1]:,} {unit}, the longest step was in `{label_of(task)}`, and the longest "
        f"loop iteration took {number(iteration)} ms.",
        f"Version {__version__} on {os.cpu_count()} cores, {platform.machine()}, "
        f"Python {platform.python_version()}, load average up to {max(loads):.1f}.\n\n",
    ]
    return "\n".join(lines), plots(unit, sizes, figures), figures["longest step, ms"][-1]


def with_section(page, text):
    """The page with `text` in place of the section that has the same heading."""
    heading = text.partition("\n")[0]
    page, count = re.subn(rf"(?ms)^{heading}\n.*?(?=^## )", lambda _: text, page)
    assert count == 1, f"{PAGE} needs one section {heading}, and another after it"
    return page


def main():
    parser = argparse.ArgumentParser(prog="tests.bench.growth", description=__doc__)
    parser.add_argument("--only", choices=AXES, action="append", help="may be repeated")
    parser.add_argument("--size", type=int, help="print the figures of this size; write nothing")
    asked = parser.parse_args()
    if asked.size and len(asked.only or ()) != 1:
        parser.error("--size needs one --only")
    axes, directory = asked.only or AXES, tempfile.gettempdir()
    if "log" in axes and shutil.disk_usage(directory).free < FREE_GB_MIN * 1e9:
        parser.error(
            f"the axis log needs {FREE_GB_MIN} GB in {directory}; TMPDIR names another folder"
        )
    raise_open_files()
    longest = 0
    for axis in axes:
        text, picture, step = section(axis, (asked.size,) if asked.size else AXES[axis][1])
        longest = max(longest, step)
        sys.stdout.write(text)
        sys.stdout.flush()
        if not asked.size:
            PAGE.with_name(f"growth-{axis}.svg").write_text(picture)
            PAGE.write_text(with_section(PAGE.read_text(), text))
    return longest > STEP_MS_MAX


if __name__ == "__main__":
    sys.exit(main())
