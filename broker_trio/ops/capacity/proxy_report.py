"""Reports how many worker processes a gRPC proxy needs for a rate, for `bench capacity`.

`bench capacity` raises a load through each proxy to one master/slave pair, and this module
evaluates that *search* afterwards. It is judged like a search on the pair alone, hence the type
`PairCapacity`. A step of it passes if its latency is within the limit. The highest step that passed
gives the CPU time of a message, and so the rate of a whole core. The load generator seldom
saturates a proxy, so that rate is often extrapolated, and the report says so.
"""

import math
from dataclasses import asdict, dataclass
from typing import Any

from broker_trio.model.plurals import counted
from broker_trio.ops.capacity.report import (
    PairCapacity,
    describe_findings,
    evaluate,
    result_to_json,
)
from broker_trio.ops.capacity.run import ProxyMeasurement
from broker_trio.ops.capacity.steps import LoadStep, compute_planned_rate
from broker_trio.ops.capacity.verdict import Bottleneck


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerSizing:
    """What one step says about a proxy's workers. The names are keys of the JSON report."""

    workers: int  # The proxy's current workers.
    cpu_us_per_message: int
    plan_with_per_worker: int  # Messages a second: 70 % of what one worker could carry.
    is_extrapolated: bool  # The proxy was not what limited the search.
    rate: int  # The messages a second for which the proxy is sized.
    workers_needed: int  # For `rate`.


@dataclass(frozen=True, slots=True)
class ProxyCapacity:
    """The result for one proxy. It has no `sizing` if no rate passed."""

    measurement: ProxyMeasurement
    search: PairCapacity
    sizing: WorkerSizing | None

    @property
    def name(self) -> str:
        return self.measurement.proxy.name


def size_workers(step: LoadStep, rate: int, *, was_limit: bool) -> WorkerSizing:
    """Size from a step that passed. `was_limit` means that the proxy failed the next one.

    A proxy that was the limit is credited only with the share of a core that it was seen to use,
    because on a busy host it gets no more.
    """
    assert step.proxy is not None
    message_s = step.proxy.cpu_s / step.load.acknowledged
    usable_ratio = step.proxy.busiest_cpu_ratio if was_limit else 1.0
    planned = max(compute_planned_rate(round(usable_ratio / message_s)), 1)
    return WorkerSizing(
        workers=step.proxy.workers,
        cpu_us_per_message=round(1e6 * message_s),
        plan_with_per_worker=planned,
        is_extrapolated=not was_limit,
        rate=rate,
        workers_needed=math.ceil(rate / planned),
    )


def evaluate_proxy(measurement: ProxyMeasurement, p99_ms_max: float, rate: int) -> ProxyCapacity:
    search = evaluate(measurement.search, p99_ms_max)
    passed = [step for step in measurement.search.steps if not step.describe_failure(p99_ms_max)]
    if not passed:
        return ProxyCapacity(measurement, search, None)
    highest = max(passed, key=lambda step: step.load.rate)
    was_limit = search.verdict is not None and search.verdict.cause is Bottleneck.PROXY
    return ProxyCapacity(measurement, search, size_workers(highest, rate, was_limit=was_limit))


def describe_proxy(result: ProxyCapacity, p99_ms_max: float) -> list[str]:
    """Return the report's lines about one proxy.

    If no step ran, or none passed, the headline says so. Otherwise it gives the workers that are
    needed. A `problem` that ended the search after some steps is added below their findings.
    """
    name = f"proxy {result.name}"
    problem = result.measurement.problem
    has_steps = bool(result.measurement.search.steps)
    if problem and not has_steps:
        return [f"{name}: not measured: {problem}"]
    findings = describe_findings(result.search, p99_ms_max)
    if problem:
        findings.append(f"  {problem}")
    sizing = result.sizing
    if sizing is None:
        return [f"{name}: {'no rate passed' if has_steps else 'not measured'}", *findings]
    needed = counted(sizing.workers_needed, "worker")
    cost = f"  a send, its receive and its ack took {sizing.cpu_us_per_message:,} µs of CPU time"
    if sizing.is_extrapolated:
        needed = f"about {needed}"
        cost += "; the proxy's own limit was not seen, so a worker's rate is extrapolated"
    headline = (
        f"{name}: {sizing.rate:,} messages a second need {needed}, at "
        f"{sizing.plan_with_per_worker:,} for each; it has {sizing.workers}"
    )
    return [headline, cost, *findings]


def proxy_to_json(result: ProxyCapacity, p99_ms_max: float) -> dict[str, Any]:
    sizing = result.sizing
    return {
        "proxy": result.name,
        "problem": result.measurement.problem or None,
        "sizing": sizing and asdict(sizing),
        **result_to_json(result.search, p99_ms_max),
        # The pair or the generator may have ended the search, and only some workers had clients.
        "is_lower_bound": sizing is None
        or sizing.is_extrapolated
        or sizing.workers > 1
        or result.search.is_lower_bound,
    }
