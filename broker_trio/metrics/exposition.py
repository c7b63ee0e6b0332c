"""Writes the /metrics page in small steps, so that it never blocks the event loop for long.

prometheus-client would write the page in one call, at 20 µs a line: 50,000 series would block the
loop for a second. Here each step writes about 500 lines (under a millisecond) and ends in a
checkpoint. Only the dozen lines about process and garbage collector are the library's. A family in
several pieces has its `# HELP` and `# TYPE` once, before its first line.
"""

import math
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final, final

import trio
from prometheus_client import generate_latest
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from broker_trio.metrics.collector import Distribution, MetricsCollector, PagePiece
from broker_trio.metrics.families import IDENTITY, Family

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_ESCAPES: Final = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})


@final
class _Page(Collector):
    """A registry of a few metrics, for `generate_latest`."""

    def __init__(self, metrics: list[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterator[Metric]:
        return iter(self._metrics)


def number(value: float) -> str:
    """A number in Prometheus' text format."""
    if isinstance(value, int) or math.isfinite(value):
        return repr(value)
    return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"


def pairs(names: Iterable[str], values: Iterable[str]) -> str:
    """Labels as `name="value",…`, with escaped values."""
    joined = zip(names, _escape(tuple(values)), strict=True)
    return ",".join([f'{name}="{value}"' for name, value in joined])


def _escape(values: tuple[str, ...]) -> tuple[str, ...]:
    """Escape label values. Hardly any needs it, and `translate` is slow."""
    text = "".join(values)
    if "\\" in text or '"' in text or "\n" in text:
        return tuple([value.translate(_ESCAPES) for value in values])
    return values


def head_of(family: Family) -> str:
    """The `# HELP` and `# TYPE` lines of a family."""
    text = family.help.translate({ord("\\"): "\\\\", ord("\n"): "\\n"})
    return f"# HELP {family.name} {text}\n# TYPE {family.name} {family.kind}\n"


def lines_of_piece(piece: PagePiece, identity: str) -> str:
    """The lines of a piece; `identity` is the text of the first labels of each."""
    family = piece.family
    name = family.name
    template = ",".join([identity.replace("%", "%%"), *(f'{one}="%s"' for one in family.labels)])
    bounds = (*[number(float(bound)) for bound in family.buckets], "+Inf")
    lines: list[str] = []
    for item in piece.items:
        labels = template % _escape(item.labels)
        value = item.value
        if not isinstance(value, Distribution):
            lines.append(f"{name}{{{labels}}} {number(value)}\n")
            continue
        for bound, running in zip(bounds, accumulate(value.counts), strict=True):
            lines.append(f'{name}_bucket{{{labels},le="{bound}"}} {running}\n')
        lines.append(f"{name}_count{{{labels}}} {sum(value.counts)}\n")
        lines.append(f"{name}_sum{{{labels}}} {number(value.total)}\n")
    return "".join(lines)


@final
class Exposition:
    """Writes the page of one collector. Scrapes at the same time wait for each other."""

    def __init__(self, collector: MetricsCollector) -> None:
        self._collector = collector
        self._turn = trio.Lock()

    async def page(self) -> bytes:
        """The whole page in Prometheus' text format 0.0.4."""
        return b"".join(await self.pieces())

    async def pieces(self) -> list[bytes]:
        """The page in pieces: with the most series it has 8 MB, and joining them takes 7 ms.

        A cancelled scrape changes nothing for the next one.
        """
        async with self._turn:
            identity = pairs(IDENTITY, self._collector.identity)
            pieces: list[bytes] = []
            previous: Family | None = None
            for ready in self._collector.steps():
                if isinstance(ready, PagePiece):
                    head = "" if ready.family is previous else head_of(ready.family)
                    pieces.append((head + lines_of_piece(ready, identity)).encode())
                    previous = ready.family
                elif ready is not None:
                    pieces.append(generate_latest(_Page(ready)))
                await trio.lowlevel.checkpoint()
            return pieces
