"""`pair status` prints the statuses of a pair's replicas and nameservers, and what to do next.

It exits with 1 unless the pair is healthy, also with `--json`.

A replica's established record and its `promised` epoch are part of `kept`, the state on its disk.
The promised epoch is the higher one while a change is under way.

During a migration, a broker_trio broker can be the slave of an Apache RocketMQ master. Such a
broker has no epoch records, and its status has `classic` instead.

Some names in the JSON need a translation:

    owner      the master               takeover    automatic failover
    whole      healthy                  witnesses   the nameservers, which keep epoch records too
    silent     gave no status, and why  forgot      a nameserver has lost its epoch records

`orders` are the automatic actions that a replica has taken, and an action's `verb` is its kind. The
`verb` of the `instruction` is a word for what the operator should do next. `work` is the progress
of long tasks, such as a recovery. `declared_lost` lists the replicas without which the pair was
recovered after most hosts were lost; their stores must not be used again as they are.
"""

import shlex
from typing import Any, Final

import click

from broker_trio.cli.common.output import print_json, print_table
from broker_trio.cli.pair.work import list_work
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.plans import plan_classic
from broker_trio.client.admin.pairs.verdict import PairVerdict, verdict
from broker_trio.client.admin.pairs.view import (
    PairView,
    copies_text,
    is_lost,
    label,
    label_of_peer,
    may_be_slow,
    who_sees_master,
)
from broker_trio.model.pair import (
    ACTION_TEXTS,
    CAUSES,
    EpochRecord,
    MemberStatus,
    PairState,
    state_name,
)
from broker_trio.ops.connection.advice import nameserver_option, next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, NobodyReached
from broker_trio.ops.integrity.texts import describe_store
from broker_trio.ops.runbooks import IF_HOST_LOST
from broker_trio.ops.text import one_line, time_text

# In words, each action that a replica may report as the one that it `would` take next by itself.
# "handover" is a switchover to the slave, and "degraded" means acknowledging with one copy.
DEEDS: Final = {
    "takeover": "take over",
    "handover": "hand over to its slave",
    "degrade": "run degraded",
    "replace": "replace its slave with a learner",
    "restore": "count its slave as in sync again",
    "renew": "renew its epoch record",
}


def print_status(
    target: ClusterTarget, name: str, replicas: tuple[str, ...], *, as_json: bool
) -> None:
    """Print the status, and then raise `Failure` unless the pair is healthy.

    Raises `NobodyReached` at once if no replica and no nameserver responds.
    """

    async def fetch_view(cluster: Cluster) -> PairView:
        view = await cluster.admin.pairs.look(name, replicas)
        if may_be_slow(view):
            view = await cluster.admin.pairs.look(name, replicas, within_s=cluster.calls.timeout_s)
        return await cluster.admin.stores.add_reports(view)

    view = run(target, fetch_view)
    # Only slaves of an Apache master have responded: this is a migration, and not yet a pair.
    if view.classic and not view.replicas:
        print_classic(target, view, as_json=as_json)
        if problems := _list_classic_problems(view):
            raise Failure(f"{name} is not healthy: {'; '.join(problems)}")
        return
    if not view.replicas and not view.nameservers:
        why = "; ".join(f"{address}: {text}" for address, text in sorted(view.silent.items()))
        raise NobodyReached(f"cannot find the pair {name}: {why or 'no such broker name'}")
    found = verdict(view)
    _print_pair(target, view, found, as_json=as_json)
    if not found.is_healthy:
        raise Failure(f"{name} is not healthy: {found.problem}")


def _print_pair(
    target: ClusterTarget, view: PairView, found: PairVerdict, *, as_json: bool
) -> None:
    todo = found.instruction
    command = next_command(todo.command, target)
    work = list_work(view, target)
    if as_json:
        print_json(
            {
                "broker_name": view.broker_name,
                "owner": found.master,
                "whole": found.is_healthy,
                "in_sync": todo.is_slave_in_sync,
                "problem": found.problem,
                "takeover": "auto" if view.is_automatic else "manual",
                "replicas": view.replicas,
                "witnesses": view.nameservers,
                "nameserver_count": view.nameserver_count,
                "silent": view.silent,
                "tls_refused": sorted(view.tls_refused),
                "timed_out": sorted(view.timed_out),
                "declared_lost": [at for at, one in view.replicas.items() if is_lost(one)],
                "integrity": dict(view.integrity),
                "stores": list_store_lines(view),
                "work": work,
                "instruction": {"verb": todo.kind, "text": todo.text, "command": command},
            }
        )
        return
    columns = ("replica", "address", "state", "epoch", "copies", "lease", "end", "on disk", "")
    rows = [_row(address, one) for address, one in view.replicas.items()]
    rows += [_silent_row(address, name) for address, name in view.silent_replicas.items()]
    print_table("", columns, sorted(rows, key=lambda row: row[:2]))
    lags = _lag_rows(view)
    if lags:
        print_table("", ("behind", "reported by", "bytes", "messages", "seconds", ""), lags)
    print_table("", ("nameserver", "epoch", "master", "copies"), _nameserver_rows(view))
    for address, text in sorted(view.silent.items()):
        click.echo(f"silent: {address}: {text.removeprefix(f'{address}: ')}")
    if view.silent:
        click.echo(IF_HOST_LOST)
    if work:
        click.echo("\n" + "\n".join(one["text"] for one in work))
    click.echo("\n" + "\n".join(list_store_lines(view)))
    click.echo("\n" + "\n".join(failover_lines(view, nameserver_option(target))))
    click.echo(f"\n{todo.heading}: {one_line(todo.text)}")
    if command:
        click.echo(f" next: {command}")


def list_store_lines(view: PairView) -> list[str]:
    """Say when each store was verified, and what was found in it."""
    # No replica responds, and no other server is in contact with the master either.
    if not view.replicas and not who_sees_master(view):
        return [
            "if the pair should run, run broker-trio doctor --host on the host of each replica; "
            "if one is damaged, it starts only with the other"
        ]
    return [
        f"store of {label(status)}: {describe_store(view.integrity.get(address))}"
        for address, status in view.replicas.items()
    ]


def failover_lines(view: PairView, option: str) -> list[str]:
    """Say what each replica would do by itself, what keeps it from that, and what it has done."""
    if not view.replicas:
        return ["automatic failover: unknown, because no replica responds"]
    setting = "on" if view.is_automatic else "off, an operator must fail over"
    lines = [f"automatic failover: {setting}"]
    reported = {
        label(one): one.failover for one in view.replicas.values() if one.failover is not None
    }
    if any(failover.paused_ms for failover in reported.values()):
        lines[0] += (
            f", paused; to resume: broker-trio pair resume {shlex.quote(view.broker_name)}{option}"
        )
    master = view.master
    for name, failover in sorted(reported.items()):
        deed = DEEDS.get(failover.would, failover.would)
        text = f"would {deed}, but {failover.obstacle}" if failover.obstacle else f"will {deed} now"
        if (
            master
            and master.has_third_replica
            and name not in (label(master), label_of_peer(master))
        ):
            text = "is the learner, and takes over only after it has stepped in"
        lines.append(f"  {name} {one_line(text)}")
    reasons = {str(cause): reason for cause, (_, reason) in CAUSES.items()}
    done = [(name, action) for name, failover in reported.items() for action in failover.actions]
    for name, action in sorted(done, key=lambda one: one[1].epoch):
        deed = ACTION_TEXTS.get(action.kind, action.kind)
        text = f"{deed} (epoch {action.epoch}): {reasons.get(action.cause, action.cause)}"
        lines.append(f"  {time_text(action.time_ms)} {name} {one_line(text)}")
    return lines


def print_classic(target: ClusterTarget, view: PairView, *, as_json: bool) -> None:
    """Print how far the slaves of an Apache master have copied it, and what to do next.

    For each slave, a promotion is planned but not run. The plan says whether the slave is the
    master `already`, which safety checks forbid its promotion, and what that would lose.
    """
    plans = {address: plan_classic(view, one, None) for address, one in view.classic.items()}
    if as_json:
        print_json(
            {
                "broker_name": view.broker_name,
                "classic": dict(view.classic),
                "plans": plans,
                "silent": view.silent,
            }
        )
        return
    columns = ("slave", "address", "state", "end", "on disk", "Apache's end", "tables", "")
    print_table("", columns, [_classic_row(address, one) for address, one in view.classic.items()])
    for plan in plans.values():
        if plan.already:
            click.echo(f"\nnothing to do: {plan.target} is the master, and ignores classic.follow")
        elif plan.refused:
            for check in plan.safety_checks:
                click.echo(f"{'ok     ' if check.ok else 'not yet'}  {check.text}")
            click.echo(f" next: {next_command(plan.next, target)}")
        else:
            click.echo(f"\npromote: {plan.loss}")
            click.echo(
                f" next: broker-trio promote {shlex.quote(plan.target)}{nameserver_option(target)}"
            )


def _list_classic_problems(view: PairView) -> list[str]:
    """Say which slaves cannot copy their Apache master. A promoted one no longer tries to."""
    return [
        f"{label(one)}: {one.classic.problem}"
        for one in view.classic.values()
        if one.classic and one.classic.problem and not plan_classic(view, one, None).already
    ]


def _classic_row(address: str, status: MemberStatus) -> tuple[Any, ...]:
    """Return a slave's row. "tables" is the age of its copy of topics, groups and offsets."""
    following = status.classic
    assert following is not None, "only slaves of Apache masters have rows here"
    age = f"{following.tables_ms / 1_000:.1f} s ago" if following.tables_ms >= 0 else "never"
    where = (status.log_end, status.durable_end, following.master_end, age, following.problem)
    return (label(status), address, state_name(status.state), *where)


def _row(address: str, status: MemberStatus) -> tuple[Any, ...]:
    """Return a replica's row. "end" is that of its commit log, "on disk" of the flushed part."""
    kept = status.kept
    assert kept is not None, "only replicas have rows here"
    epoch = str(kept.established.epoch.counter)
    if status.state is PairState.LEARNER:  # It follows an epoch without ever establishing it.
        epoch = str(kept.promised.counter)
    elif kept.promised != kept.established.epoch:
        epoch += f", awaits {kept.promised.counter}"
    copies = _format_copies(kept.established)
    lease = f"{status.lease_ms / 1_000:.1f} s" if status.lease_ms else "–"
    where = (status.log_end, status.durable_end, status.warning)
    return (label(status), address, state_name(status.state), epoch, copies, lease, *where)


def _silent_row(address: str, name: str) -> tuple[Any, ...]:
    return (name, address, "no response", "–", "–", "–", "–", "–", "")


def _format_copies(record: EpochRecord) -> str:
    """Format the required copies as "2 of 2". A new or emptied store has no members to count."""
    return copies_text(record) if record.members else "–"


def _lag_rows(view: PairView) -> list[tuple[Any, ...]]:
    """Return the lag of each slave, as it reports it and as its master does."""
    rows: list[tuple[Any, ...]] = []
    for status in view.replicas.values():
        own = () if status.lag is None else (status.lag,)
        for lag in (*own, *status.slaves):
            where = "in sync" if lag.in_sync else ""
            seconds = f"{lag.ms / 1_000:.1f}"
            slave = f"{view.broker_name}/{lag.replica_id}"
            rows.append((slave, label(status), lag.bytes, lag.messages, seconds, where))
    return sorted(rows)


def _nameserver_rows(view: PairView) -> list[tuple[Any, ...]]:
    rows: list[tuple[Any, ...]] = []
    for address, status in view.nameservers.items():
        record = status.record
        if status.forgot:
            rows.append((address, "forgot", "", ""))
        elif record is None:
            rows.append((address, "none", "", ""))
        else:
            master = view.name_store(record.master)
            copies = _format_copies(record)
            rows.append((address, str(record.epoch.counter), master, copies))
    return rows
