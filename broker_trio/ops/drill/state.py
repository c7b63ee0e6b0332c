"""Judges a running drill by the newest samples of its replicas and nameservers.

The tasks that watch the drill (run/observer.py, run/watchers.py, run/human.py) call these functions
again and again. A sample is keyed by a replica's name or a nameserver's address. The functions here
do no I/O. They say whether the pair is healthy, an operator has acted, or the fault has spread to
other servers.

A nameserver that `forgot` has lost its epoch records.
"""

from collections.abc import Mapping
from typing import Final

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import MemberStatus, state_text
from broker_trio.ops.drill.catalogue import Drill
from broker_trio.ops.drill.records import SILENT, DrillRun, StatusSample, find_hit_servers

SILENCE_MS: Final = 15_000


def why_not_healthy(
    run: DrillRun,
    now: Mapping[str, StatusSample],
    statuses: Mapping[str, MemberStatus],
    since_ms: int,
) -> str:
    """What is missing until the pair is healthy and every nameserver shows its master; or "".

    `now` and `statuses` are the newest of each server; responses before `since_ms` do not count.
    """
    for who in (*run.replicas, *run.nameservers):
        if who not in now or now[who].at_ms < since_ms:
            return f"no status from {who} yet"
        if now[who].state == SILENT:
            return f"{who} does not respond"
    found = verdict(PairView.of(run.pair, statuses.values()))
    if not found.master:
        states = (f"{who} is {state_text(now[who].state)}" for who in run.replicas)
        return f"no master: {', '.join(states)}"
    return found.problem or _nameservers(run, now, found.master)


def _nameservers(run: DrillRun, now: Mapping[str, StatusSample], master: str) -> str:
    for who in run.nameservers:
        if now[who].forgot:
            return f"{who} has not recovered its epoch records"
        if now[who].shows != run.replicas[master]:
            return f"{who} does not show {master} as the master"
    return ""


def beyond_plan(drill: Drill, run: DrillRun, heard: Mapping[str, int], now_ms: int) -> str:
    """Names a server that has long been silent although the drill does not break it; else "".

    `heard` has the time of each server's last response.
    """
    hit = find_hit_servers(drill.faults, run)
    for who in (*run.replicas, *run.nameservers):
        silent_ms = now_ms - heard.get(who, now_ms)
        if who not in hit and silent_ms > SILENCE_MS:
            return (
                f"{who} has not responded for {silent_ms / 1000:.0f} s, and is not a target of "
                "the drill"
            )
    return ""


def acted(
    run: DrillRun, before: Mapping[str, StatusSample], now: Mapping[str, StatusSample]
) -> bool:
    """Whether the pair has a new epoch, which shows that a person ran a failover command."""
    known = max((before[who].epoch for who in run.replicas if who in before), default=0)
    return any(now[who].epoch > known for who in run.replicas if who in now)
