"""Turns the plan and the measurements of `bench capacity` into lines for people and into JSON.

An operator runs that command to find the highest rate that each pair carries. It prints the plan
before the load begins, a line for each step, and a summary. The planned rate is the rate to plan
with.
"""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final

from broker_trio.model.addresses import host_of
from broker_trio.model.parse.sizes import size_text
from broker_trio.ops.capacity.load import NAME
from broker_trio.ops.capacity.run import CapacityPlan, PairMeasurement
from broker_trio.ops.capacity.steps import P99_MS_MAX, LoadStep, compute_planned_rate, find_bounds
from broker_trio.ops.capacity.verdict import SATURATION_MIN, Bottleneck, CapacityVerdict, judge_step
from broker_trio.ops.drill.plot import round_up

CLIENTS_NAMED_MAX: Final = 5
CAUSE_NAMES: Final = {
    Bottleneck.CPU: "the master's CPU",
    Bottleneck.DISK: "the master's disk",
    Bottleneck.STALLS: "stalls of the master",
    Bottleneck.SLAVE: "the slave",
    Bottleneck.PROXY: "the proxy",
    Bottleneck.GENERATOR: "the load generator",
}
ADVICE: Final = {
    Bottleneck.CPU: "for more, add a pair, and give each broker a core of its own",
    Bottleneck.STALLS: (
        "for more, look for other work on the master's host or its hypervisor, and move it away"
    ),
    Bottleneck.DISK: "for more, give the store a faster disk, or one of its own",
    Bottleneck.SLAVE: "for more, check the slave's disk and CPU, and the network between the two",
    Bottleneck.GENERATOR: "the pair may take more: measure from a faster host, or an idle one",
    Bottleneck.UNKNOWN: "the network to the master was not measured, so check that next",
}
# By a search's `ended_by`. Its other value, "limit", means that the search was completed.
EARLY_ENDS: Final = {
    "time": "the time was used up",
    "bytes": "the next step would have written too many bytes",
    "stopped": "the run was stopped",
}


@dataclass(frozen=True, slots=True)
class PairCapacity:
    """The result for one pair. `capacity` is the highest rate that passed, or 0.

    `failed` is the step at the next higher rate that was tried, and `verdict` names its bottleneck.
    """

    measurement: PairMeasurement
    capacity: int
    failed: LoadStep | None
    verdict: CapacityVerdict | None

    @property
    def name(self) -> str:
        return self.measurement.pair.name

    @property
    def planned(self) -> int:
        return compute_planned_rate(self.capacity)

    @property
    def is_lower_bound(self) -> bool:
        """Whether the search ended before it had found the pair's own limit."""
        is_generator = self.verdict is not None and self.verdict.cause is Bottleneck.GENERATOR
        return is_generator or self.measurement.ended_by != "limit"

    @property
    def headline(self) -> str:
        if not self.capacity:
            outcome = "no rate passed" if self.measurement.steps else "nothing was measured"
            return f"{self.name}: {outcome}"
        at_least = "at least " if self.is_lower_bound else ""
        return f"{self.name}: plan with {at_least}{self.planned:,} messages a second"

    @property
    def limit_text(self) -> str:
        """What limited the rate, with the replica that it is about."""
        if self.verdict is None:
            return "the limit was not reached"
        cause = self.verdict.cause
        if cause is Bottleneck.UNKNOWN:
            return "no cause was observed"
        text = f"limited by {CAUSE_NAMES[cause]}"
        if cause in (Bottleneck.GENERATOR, Bottleneck.PROXY):
            return text
        replica = self.measurement.pair.replicas[-1 if cause is Bottleneck.SLAVE else 0]
        return f"{text} ({replica.name} on {host_of(replica.address)})"


def evaluate(measurement: PairMeasurement, p99_ms_max: float) -> PairCapacity:
    capacity, failed = find_bounds(measurement.steps, p99_ms_max)
    verdict = None if failed is None else judge_step(failed, p99_ms_max)
    return PairCapacity(measurement, capacity, failed, verdict)


def describe_plan(plan: CapacityPlan) -> str:
    options = plan.options
    names = [pair.name for pair in plan.pairs]
    names += [f"proxy {proxy.name}" for proxy in plan.proxies if not proxy.problem]
    return (
        f"plan: raise a load on {', then '.join(names)} until the p99 "
        f"of a send passes {options.p99_ms_max:g} ms; for each at most {options.seconds_max:g} s "
        f"and {size_text(plan.bytes_max)}, in messages of {size_text(options.size)} to {NAME}"
    )


def describe_other_clients(others: Sequence[str]) -> str:
    named = ", ".join(others[:CLIENTS_NAMED_MAX])
    if len(others) > CLIENTS_NAMED_MAX:
        named += f" and {len(others) - CLIENTS_NAMED_MAX} more"
    return f"the cluster has other clients, which the load will slow: {named}"


def describe_step(pair: str, step: LoadStep, p99_ms_max: float) -> str:
    load = step.load
    failure = step.describe_failure(p99_ms_max)
    outcome = f"too much, {failure}" if failure else f"p99 {load.p99_ms:,.0f} ms"
    return f"{pair} at {load.rate:,} messages a second: {outcome}"


def describe_findings(result: PairCapacity, p99_ms_max: float) -> list[str]:
    """Return the indented lines below a headline."""
    findings = []
    if result.capacity:
        findings.append(f"at {result.capacity:,} the p99 was within {p99_ms_max:g} ms")
    if result.failed is not None:
        failure = result.failed.describe_failure(p99_ms_max)
        findings.append(f"at {result.failed.load.rate:,} {failure}")
    if early_end := EARLY_ENDS.get(result.measurement.ended_by):
        findings.append(f"the search ended early, because {early_end}")
    lines = ["; ".join(findings)]
    if verdict := result.verdict:
        lines.append(f"{result.limit_text}: {verdict.evidence}")
    return [f"  {line}" for line in lines]


def summarize(results: Sequence[PairCapacity], p99_ms_max: float) -> list[str]:
    lines = []
    for result in results:
        lines += [result.headline, *describe_findings(result, p99_ms_max)]
    lines += dict.fromkeys(ADVICE[result.verdict.cause] for result in results if result.verdict)
    if len(results) > 1:
        total = f"together: {sum(result.planned for result in results):,} messages a second"
        if have_common_hosts(results):
            total += ", but only if they share no core or disk: each was measured alone"
        lines.append(total)
    return lines


def describe_written(results: Sequence[PairCapacity]) -> str:
    written = size_text(sum(result.measurement.written_bytes for result in results))
    return f"up to {written} stay in the commit logs until retention deletes them"


def suggest_p99_ms(results: Sequence[PairCapacity], p99_ms_max: float) -> int | None:
    """Return a latency limit that the failed steps would have met, or None if none would help.

    A saturated master takes no more under any limit.
    """
    latencies = [
        step.load.p99_ms
        for result in results
        if (step := result.failed) is not None
        and p99_ms_max < step.load.p99_ms <= P99_MS_MAX
        and step.saturation < SATURATION_MIN
        and not step.describe_failure(P99_MS_MAX)
    ]
    return math.ceil(round_up(max(latencies))) if latencies else None


def have_common_hosts(results: Sequence[PairCapacity]) -> bool:
    pairs_on = Counter(
        host
        for result in results
        for host in {host_of(replica.address) for replica in result.measurement.pair.replicas}
    )
    return max(pairs_on.values()) > 1


def plan_to_json(plan: CapacityPlan) -> dict[str, Any]:
    return {
        "bench": "capacity",
        "topic": NAME,
        **asdict(plan.options),
        "bytes_max": plan.bytes_max,
        "plan": describe_plan(plan),
        "other_clients": plan.other_clients,
    }


def result_to_json(result: PairCapacity, p99_ms_max: float) -> dict[str, Any]:
    measurement = result.measurement
    return {
        "pair": result.name,
        "plan_with": result.planned,
        "capacity": result.capacity,
        "is_lower_bound": result.is_lower_bound,
        "limited_by": result.verdict and result.verdict.cause.value,
        "evidence": result.verdict and result.verdict.evidence,
        "ended_by": measurement.ended_by,
        "written_bytes": measurement.written_bytes,
        "steps": [
            {**asdict(step), "passed": not step.describe_failure(p99_ms_max)}
            for step in measurement.steps
        ],
    }
