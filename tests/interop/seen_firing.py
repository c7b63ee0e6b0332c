"""Reports which alerts were seen firing at a fault and resolved after it, with which expression.

    test_pages.py ──▶ seen_firing.json ──▶ uv run python -m tests.interop.seen_firing

An alert whose expression has changed since counts as missing.
"""

import fcntl
import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from grafana.src.__main__ import ROOT
from grafana.src.alerts import ALERTS
from tests.interop.faults import FAULTS

SEEN: Final = Path(__file__).with_suffix(".json")
EXPRESSIONS: Final = {alert.name: alert.expr for alert in ALERTS}


class Sighting(NamedTuple):
    """The fault at which an alert fired, and the expression that the alert had."""

    fault: str
    expr: str


@contextmanager
def _locked() -> Iterator[None]:
    """Several test files record at the same time."""
    with SEEN.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def seen() -> dict[str, Sighting]:
    """By alert."""
    with _locked():
        return _read()


def _read() -> dict[str, Sighting]:
    return {name: Sighting(**one) for name, one in json.loads(SEEN.read_text()).items()}


def record(fault: str, alerts: Iterable[str]) -> None:
    """Adds alerts that fired at a fault and were resolved, and drops those that are gone.

    One that was seen with its expression before keeps its line: the file changes with the rules.
    """
    with _locked():
        found = _read()
        found |= {
            name: Sighting(fault, EXPRESSIONS[name]) for name in alerts if name in missing(found)
        }
        kept = {name: one._asdict() for name, one in found.items() if name in EXPRESSIONS}
        SEEN.write_text(json.dumps(kept, indent=1, sort_keys=True) + "\n")


def missing(found: dict[str, Sighting]) -> dict[str, str]:
    """Alerts that were not seen as they are now, each with the reason."""
    reasons = {}
    for name, expr in EXPRESSIONS.items():
        faults = [fault for fault, what in FAULTS.items() if name in what.raises]
        if name in found and found[name].expr == expr:
            continue
        if not faults:
            reasons[name] = "no fault in tests/interop/faults raises it"
        elif name in found:
            reasons[name] = f"seen with another expression; try the fault {faults[0]}"
        else:
            reasons[name] = f"not seen yet; try the fault {faults[0]}"
    return reasons


def report() -> str:
    """The number of alerts that were seen, a line for each that is missing, and the file."""
    reasons = missing(seen())
    lines = [
        f"{len(EXPRESSIONS) - len(reasons)} of {len(EXPRESSIONS)} alerts were seen firing and "
        "resolving with the expression that they have",
        *[f"missing: {name}: {reason}" for name, reason in reasons.items()],
        f"by alert: {SEEN.relative_to(ROOT)}",
    ]
    return "\n".join(lines)


if __name__ == "__main__":
    sys.stdout.write(report() + "\n")
