"""Prints the progress and the verdict of a soak run, and saves it as JSON and as a plot."""

import json
import sys
from collections import defaultdict
from dataclasses import asdict
from statistics import median

from broker_trio.ops.text import span_text
from tests.bench.soak.plateau import FIGURES
from tests.bench.soak.plot import plots

PLOT_POINTS = 40


def say(text):
    sys.stderr.write(f"{text}\n")
    sys.stderr.flush()


def describe_progress(record, at_s, seconds):
    total = record.total
    latest = {sample.server: sample for sample in record.samples}
    memory = " ".join(f"{sample.memory_mb:.0f}" for sample in latest.values())
    return (
        f"{span_text(at_s)} of {span_text(seconds)}: verified {total('messages verified'):,}, "
        f"visits {record.counts['visits completed']:,}, switchovers {total('switchovers')}, "
        f"backups {total('backups restored and read back')}, "
        f"failovers {total('failovers after a kill')}, "
        f"slaves replaced {total('learners that replaced a killed slave')}, memory {memory} MB"
    )


def list_lines(record, verdict):
    lines = [f"{number:>11,}  {name}" for name, number in sorted(record.counts.items())]
    lines += [f"{number:>11,}  failed {name}" for name, number in record.client_errors.items()]
    lines.append("")
    for trend in verdict.trends:
        medians = " → ".join(f"{value:,.1f}" for value in trend.medians)
        lines.append(
            f"{trend.server:<14}{FIGURES[trend.figure].title:<13}{trend.state:<11}"
            f"{span_text(trend.seconds):<13}{medians}".rstrip()
        )
    lines += ["", f"{verdict.result.upper()} after {span_text(record.seconds)}"]
    lines += [f"  finding: {text}" for text in verdict.findings]
    return lines + [f"  not judged: {text}" for text in verdict.doubts]


def save(directory, record, verdict, rate):
    """Write soak.json, and soak.svg if there are samples to draw."""
    document = {
        **asdict(verdict),
        "seconds": record.seconds,
        "rate": rate,
        "counts": record.counts,
        "client_errors": record.client_errors,
        "samples": [asdict(sample) for sample in record.samples],
    }
    (directory / "soak.json").write_text(json.dumps(document, indent=1) + "\n")
    if record.samples and record.samples[-1].at_s >= 1:
        (directory / "soak.svg").write_text(draw(record.samples))


def draw(samples):
    """Draw a row for each figure and a column for each server. A server that is down has 0."""
    times = sorted({sample.at_s for sample in samples})
    points = min(PLOT_POINTS, len(times))
    point_of = {at_s: index * points // len(times) for index, at_s in enumerate(times)}
    ends = {point: round(at_s) for at_s, point in point_of.items()}
    grouped = defaultdict(lambda: [[] for _ in range(points)])
    for sample in samples:
        grouped[sample.server][point_of[sample.at_s]].append(sample)
    figures = {
        f"{server}: {figure.title}": [
            median([getattr(sample, name) for sample in group] or [0]) for group in groups
        ]
        for name, figure in FIGURES.items()
        for server, groups in grouped.items()
    }
    return plots("s", list(ends.values()), figures, columns=len(grouped))
