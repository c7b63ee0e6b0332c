"""Reports for `doctor` the health of each master-slave pair, and how well it would fail over.

`broker-trio doctor` checks a running cluster, and judge.py calls `pairs`. A `Finding` has a level,
the check's name, the subject, a text and advice. The advice names variables of the Ansible
inventory (`broker_…`), and `site`, the playbook that applies them.

The health is the verdict that `pair status` derives from a `PairView`, the statuses of the pair's
replicas and nameservers. A healthy pair is `ok`. A problem that is not urgent, such as a replica
that is forbidden to become master, is `warn`; any other is `fail`.

A *pair address* is a floating IP address or a load balancer that always leads to the master. With
one, Java clients need no new route after a failover.
"""

import shlex
from collections.abc import Iterator
from typing import Final

from broker_trio.client.admin.pairs.statuses import NO_PAIR
from broker_trio.client.admin.pairs.verdict import balancer_problem, floating_problem, verdict
from broker_trio.client.admin.pairs.view import PairView, who_sees_master
from broker_trio.model.pair import BalancerStatus
from broker_trio.model.parse.addresses import split_address
from broker_trio.ops.doctor.cluster_facts import ClusterSeen
from broker_trio.ops.doctor.findings import Finding
from broker_trio.ops.survival import ADVICE, survival
from broker_trio.ops.text import span_text

CHECK: Final = "pair"
JAVA: Final = "Java clients"
ROUTE_REFRESH: Final = "up to 30 s for their next route"
PAIR_ADDRESS_ADVICE: Final = (
    "set broker_balancer (any network) or broker_address (one layer-2 network), and run site"
)
TARGET_ADVICE: Final = (
    "check its target port (the broker's + 3), the firewalls, and broker_balancer_proxy_protocol; "
    "look for balancer.refused in the master's log"
)
FROM_HERE_ADVICE: Final = (
    "run doctor on a client's host: a firewall may block this one, and a cloud's balancer does "
    "not serve the replicas' own hosts"
)
PROBE_ADVICE: Final = (
    "let both replicas run and connect to it, or set broker_settings: {balancer: {probe: false}}"
)


def pairs(seen: ClusterSeen) -> Iterator[Finding]:
    """Is each pair healthy: a master with a lease, and a slave in sync?"""
    for view in seen.pairs:
        registered = [each.address for each in seen.brokers if each.name == view.broker_name]
        if is_pair(view, registered):
            yield state_of(view)
            yield from failover_of(view)
            yield from floating_of(view)
            error = seen.balancer_errors.get(view.broker_name, "")
            yield from balancer_of(view, error)
            yield from java_wait_of(view, error)
    names = {view.broker_name for view in seen.pairs}
    for name in sorted(seen.recorded - names):
        text = (
            "the nameservers keep its epoch record but show none of its brokers: it was removed "
            "or is down"
        )
        yield Finding("info", CHECK, name, text, advice_of(name), is_gap=True)


def is_pair(view: PairView, registered: list[str]) -> bool:
    """Whether this broker name is currently a pair.

    An epoch record alone does not prove it: the record may be left from an earlier pair, while the
    name now belongs to a single broker or to an Apache master and its slave.
    """
    if view.replicas:
        return True
    recorded = any(status.record is not None for status in view.nameservers.values())
    alone = any(view.silent.get(address) == NO_PAIR for address in registered)
    return recorded and not alone and not view.classic


def state_of(view: PairView) -> Finding:
    """Turn the verdict on one pair into a finding."""
    name = view.broker_name
    found = verdict(view)
    todo = found.instruction
    if found.is_healthy:
        text = f"{found.master} is the master, and its slave is in sync"
        return Finding("ok", CHECK, name, text)
    if not todo.is_urgent:
        return Finding("warn", CHECK, name, todo.text, advice_of(name))
    if who_sees_master(view):
        return Finding("fail", CHECK, name, todo.text, f"on a broker's host: {advice_of(name)}")
    text = f"{found.problem}; {todo.heading}: {todo.text}"
    return Finding("fail", CHECK, name, text, advice_of(name))


def failover_of(view: PairView) -> Iterator[Finding]:
    """Which faults does a pair with automatic failover survive, and does anything suspend that?"""
    name = view.broker_name
    reported = [one.failover for one in view.replicas.values() if one.failover is not None]
    if not reported:  # No replica has automatic failover.
        return
    if not view.is_automatic:  # One has it, but its peer does not, or is not known to.
        text = 'it works as a manual pair until both replicas run with takeover = "auto"'
        yield Finding("warn", "takeover", name, text, advice_of(name))
        return
    if paused_ms := max(one.paused_ms for one in reported):
        text = f"automatic failover is paused for another {span_text(paused_ms / 1000)}"
        yield Finding(
            "warn", "takeover", name, text, f"broker-trio pair resume {shlex.quote(name)}"
        )
    # A pair that is paused or unhealthy would not survive the faults below, so list none.
    if paused_ms or not verdict(view).is_healthy:
        return
    first = min(view.replicas.values(), key=lambda one: one.replica_id)
    if first.mode == "async":
        text = "asynchronous: its slave takes over only within takeover_lag_max_messages"
        yield Finding("info", "takeover", name, text, advice_of(name))
    elif not all(one.may_degrade for one in reported):
        text = 'alone = "refuse": sends need both replicas, or a manual `degrade`'
        yield Finding("info", "takeover", name, text)
        return
    hosts = [split_address(one)[0] for one in (first.address, *first.peers)]
    # Which faults the pair survives, given the hosts of its replicas and nameservers.
    found = survival(hosts, [split_address(one)[0] for one in first.nameservers])
    if found.does_not:
        yield Finding("info", "takeover", name, found.text, ADVICE)
    else:
        yield Finding("ok", "takeover", name, found.text)


def floating_of(view: PairView) -> Iterator[Finding]:
    """Does the master's host have the pair's floating IP address, if it is meant to?"""
    name = view.broker_name
    floating = view.master and view.master.floating
    if problem := floating_problem(view):
        yield Finding("warn", "floating address", name, problem, advice_of(name))
    elif floating:
        where = "the master's host" if floating.held else "the former master's host, for a moment"
        yield Finding("ok", "floating address", name, f"{floating.address} is on {where}")


def balancer_of(view: PairView, error: str) -> Iterator[Finding]:
    """Does the pair's load balancer check both replicas and lead to the master, if there is one?

    `error` is why a request through it failed, or "".
    """
    name = view.broker_name
    balancer = view.master.balancer if view.master is not None else None
    addresses = {one.balancer.address if one.balancer else "none" for one in view.replicas.values()}
    if len(addresses) > 1:
        text = f"the replicas have different load balancers: {' and '.join(sorted(addresses))}"
        advice = "set the same broker_balancer for both, and run site"
        yield Finding("warn", "balancer", name, text, advice)
    elif problem := balancer_problem(view):
        advice = advice_of(name)
        # The balancer's health checks reach the master, but no request through it does, so the
        # routes leave it out. If doctor's own request failed too, it forwards wrongly. If that one
        # arrived, only the replicas' probes cannot get through.
        if balancer is not None and balancer.checking and balancer.withheld:
            problem += f"; a request from here: {error or 'it reached the master'}"
            advice = TARGET_ADVICE if error else PROBE_ADVICE
        yield Finding("warn", "balancer", name, problem, advice)
    elif balancer is not None and not error:
        text = f"{balancer.address} checks /master, and a request through it reached the master"
        yield Finding("ok", "balancer", name, text)
    # The routes send clients to the balancer, but doctor's own request through it failed.
    if balancer is not None and balancer.is_advertised and error:
        yield _judge_failed_request(name, balancer, error)


def _judge_failed_request(name: str, balancer: BalancerStatus, error: str) -> Finding:
    text = (
        f"routes send Java clients to {balancer.address}, where a request from here failed: {error}"
    )
    if balancer.reached:
        text += "; other requests have lately arrived through it"
        return Finding("warn", "balancer", name, text, FROM_HERE_ADVICE)
    return Finding("fail", "balancer", name, text, TARGET_ADVICE)


def java_wait_of(view: PairView, balancer_error: str = "") -> Iterator[Finding]:
    """How long do Java clients with default settings wait when the master of this pair fails?"""
    name = view.broker_name
    master = view.master
    if master is None or not verdict(view).is_healthy:
        return
    if balancer_error and master.pair_address:
        return  # Clients on this host could not connect at all, which `balancer_of` reports.
    is_automatic = view.is_automatic and master.mode == "sync"
    failover = "the failover" if is_automatic else "a slave to be promoted"
    if master.floating is None and master.balancer is None:  # The pair has no pair address.
        text = f"if the master fails, they wait for {failover}, and then {ROUTE_REFRESH}"
        yield Finding("info", JAVA, name, text, PAIR_ADDRESS_ADVICE)
    # It has one, but the routes do not show it now, or the balancer would miss a failover.
    elif not master.pair_address or balancer_problem(view):
        text = f"if the master fails now, they wait for {failover}, and then {ROUTE_REFRESH}"
        yield Finding("info", JAVA, name, text, advice_of(name))
    elif not is_automatic:  # The address works, but a failover may need an operator.
        text = f"if the master fails, they wait for {failover}, and keep {master.pair_address}"
        yield Finding("info", JAVA, name, text, advice_of(name))
    else:
        text = (
            f"through {master.pair_address}, sends wait about 1 s if the master crashes, and "
            "takeover_after_ms (3 s by default) if its host fails"
        )
        if master.balancer is not None:
            text += ", or as long as the balancer's checks take"
        yield Finding("ok", JAVA, name, f"{text}; consumers up to 1 s more")


def advice_of(name: str) -> str:
    return f"broker-trio pair status {shlex.quote(name)}"
