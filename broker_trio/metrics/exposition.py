"""Writes the /metrics page in small steps, so that it never blocks the event loop for long.

prometheus-client would write the page in one call, at 20 µs a line: 50,000 series would block the
loop for a second. Here each step writes some hundred lines (under a millisecond) and ends in a
checkpoint. Only the dozen lines about process and garbage collector are the library's. A family in
several pieces has its `# HELP` and `# TYPE` once, before its first line.
"""

import math
from collections.abc import Iterable, Iterator
from itertools import accumulate, chain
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
    (escaped,) = _escape([tuple(values)])
    return ",".join([f'{name}="{value}"' for name, value in zip(names, escaped, strict=True)])


def _escape(label_sets: list[tuple[str, ...]]) -> list[tuple[str, ...]]:
    """Escape label values. Hardly any needs it, and `translate` is slow."""
    text = "".join(chain.from_iterable(label_sets))
    if "\\" in text or '"' in text or "\n" in text:
        return [tuple(value.translate(_ESCAPES) for value in values) for values in label_sets]
    return label_sets


def head_of(family: Family) -> str:
    """The `# HELP` and `# TYPE` lines of a family."""
    text = family.help.translate({ord("\\"): "\\\\", ord("\n"): "\\n"})
    return f"# HELP {family.name} {text}\n# TYPE {family.name} {family.kind}\n"


def lines_of_piece(piece: PagePiece, identity: str) -> str:
    """The lines of a piece; `identity` is the text of the first labels of each."""
    family = piece.family
    name = family.name
    template = "".join(f',{one}="%s"' for one in family.labels)
    label_texts = [template % values for values in _escape([one.labels for one in piece.items])]
    bounds = (*[number(float(bound)) for bound in family.buckets], "+Inf")
    lines: list[str] = []
    for item, labels in zip(piece.items, label_texts, strict=True):
        value = item.value
        if isinstance(value, Distribution):
            bucket = f"{name}_bucket{{{identity}{labels}"
            for bound, running in zip(bounds, accumulate(value.counts), strict=True):
                lines.append(f'{bucket},le="{bound}"}} {running}\n')
            lines.append(f"{name}_count{{{identity}{labels}}} {sum(value.counts)}\n")
            lines.append(f"{name}_sum{{{identity}{labels}}} {number(value.total)}\n")
        else:
            lines.append(f"{name}{{{identity}{labels}}} {number(value)}\n")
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
