"""Judges the record of a soak run: it passes only if all has happened, and all was judged."""

from dataclasses import dataclass
from typing import Literal

from broker_trio.ops.text import span_text
from tests.bench.soak.plateau import FIGURES, JUDGED_S_MIN, Trend, judge_trends
from tests.bench.soak.schedule import CYCLE_S, PAIR, THREE, THREE_CYCLE_S

REPLICAS = (f"{PAIR}/1", f"{PAIR}/2", f"{THREE}/1", f"{THREE}/2", f"{THREE}/3")
NEVER_KILLED = ("nameserver-1", f"{PAIR}/1", f"{THREE}/1")
CONSUMED_RATIO_MIN = 0.98  # The consumer may be a little behind when the run ends.
OF_EACH_SET = (
    "messages verified",
    "messages consumed",
    "switchovers",
    "failovers after a kill",
    "backups taken",
    "backups restored and read back",
)
OF_THREE = (
    "switchovers to the learner",
    "learners that replaced a killed slave",
    "learners that replaced a killed master",
    "killed replicas that returned as the learner",
)
# What must happen, and the seconds in which it is due at least once.
INGREDIENTS = {
    **dict.fromkeys(("visits completed", "topics deleted", "groups deleted"), CYCLE_S),
    **{f"{PAIR}: {what}": CYCLE_S for what in OF_EACH_SET},
    **{f"{THREE}: {what}": THREE_CYCLE_S for what in (*OF_EACH_SET, *OF_THREE)},
    **{f"segments deleted by {name}": CYCLE_S for name in REPLICAS},
    **{f"scrub passes of {name}": CYCLE_S for name in REPLICAS},
}


@dataclass(frozen=True)
class SoakVerdict:
    result: Literal["pass", "fail", "inconclusive"]
    findings: list[str]
    doubts: list[str]
    trends: list[Trend]


def judge_run(record):
    trends = judge_trends(record.samples)
    findings = [*record.findings]
    findings += [_describe_growth(trend) for trend in trends if trend.state == "growing"]
    doubts = [*record.doubts]
    is_long_enough = record.seconds >= JUDGED_S_MIN
    # A short run may end before an ingredient's turn, but a long one has no such excuse.
    (findings if is_long_enough else doubts).extend(_list_missing_ingredients(record))
    if is_long_enough:
        doubts += _list_unjudged(trends)
    else:
        doubts.append(
            f"{span_text(record.seconds)} is too short to judge growth, "
            f"which needs more than {span_text(JUDGED_S_MIN)}"
        )
    result = "fail" if findings else "inconclusive" if doubts else "pass"
    return SoakVerdict(result, findings, doubts, trends)


def _describe_growth(trend):
    medians = ", ".join(f"{value:,.1f}" for value in trend.medians)
    title = FIGURES[trend.figure].title
    return f"{trend.server} keeps growing ({title}): {medians}; tolerance {trend.tolerance:,.1f}"


def _list_missing_ingredients(record):
    """Each is due at least once in a cycle, and must have been seen in every second one."""
    counts = record.counts
    missing = []
    for name, cycle_s in INGREDIENTS.items():
        needed = max(1, int(record.seconds / cycle_s / 2))
        if counts[name] < needed:
            missing.append(f"{name}: {counts[name]}, expected at least {needed}")
    if counts["visits failed"] > counts["visits completed"]:
        missing.append(f"most short-lived clients failed: {dict(record.client_errors)}")
    for name in (PAIR, THREE):
        consumed = counts[f"{name}: messages consumed"]
        sent = counts[f"{name}: messages acknowledged"]
        if consumed < CONSUMED_RATIO_MIN * sent:
            missing.append(f"{name}: the consumer got only {consumed:,} of {sent:,} messages")
    return missing


def _list_unjudged(trends):
    """A replica that is killed runs the same code as replica 1, so only its store must count."""
    judged = {(trend.server, trend.figure) for trend in trends if trend.state != "too short"}
    return [
        f"{server} has too few samples to judge ({figure.title})"
        for server in dict.fromkeys((*NEVER_KILLED, *REPLICAS))
        for name, figure in FIGURES.items()
        if (server in NEVER_KILLED or figure.survives_kill) and (server, name) not in judged
    ]
