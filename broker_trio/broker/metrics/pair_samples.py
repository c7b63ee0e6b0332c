"""Turns the state and the counters of a pair into metric samples."""

from collections.abc import Iterator

from broker_trio.broker.failover.autopilot import Autopilot
from broker_trio.broker.failover.rules import has_learner_ready, is_cut_off
from broker_trio.broker.forwarding.forwarder import SendForwarder
from broker_trio.broker.pair.stream.streams import Replication
from broker_trio.broker.pairing import Pairing
from broker_trio.metrics.collector import Sample, sample
from broker_trio.model.pair import CAUSES, ReplicationLag


def pair_samples(pairing: Pairing, log_end: int, now: float, wall_ms: int) -> Iterator[Sample]:
    """Yield the samples of a master or slave. `now` (monotonic) and `wall_ms` are one moment.

    Both report their role and their counters. With a floating address, a load balancer or automatic
    failover (the `autopilot`), they report its state too. The master (`role.leads`) adds the count
    and the lag of its slaves (`followers`), and a slave its own connection and lag.
    """
    replication = pairing.replication
    role = pairing.replica
    yield sample("brokertrio_epoch", role.epoch.counter)
    yield sample("brokertrio_master", float(role.is_master))
    yield sample("brokertrio_may_write", float(role.may_write(now) is None))
    yield sample("brokertrio_copies_min", role.min_copies)
    yield sample("brokertrio_copies_wanted", role.settings.copies)
    yield sample("brokertrio_role_changes_total", role.changes)
    if role.floating is not None:
        yield sample("brokertrio_floating_address_held", float(role.floating.held))
    if role.balancer is not None:
        yield sample("brokertrio_balancer_checking", float(role.balancer.checking))
        yield sample("brokertrio_balancer_advertised", float(role.balancer.is_advertised))
    waited_s = replication.acks.oldest_wait_s(now)
    yield sample("brokertrio_request_wait_seconds", waited_s, "send")
    yield from counter_samples(replication)
    if (autopilot := pairing.autopilot) is not None:
        yield from _failover_samples(autopilot, now, is_master=role.is_master)
    followers = list(replication.followers.table.values())
    if role.leads:
        in_sync = [one for one in followers if replication.followers.in_sync(one, log_end, now)]
        counted = replication.followers.counted()  # the slave whose acks count for SEND_OK, if any
        states = ("attached", len(followers)), ("counted", int(counted is not None))
        for state, count in (*states, ("in_sync", len(in_sync))):
            yield sample("brokertrio_replication_replicas", count, state)
        for lag in replication.lags(now):
            yield from _lag(lag)
        for follower in followers:
            moved_s = wall_ms / 1_000 - (now - follower.moved_at)
            name = "brokertrio_replication_last_ack_timestamp_seconds"
            yield sample(name, moved_s, str(follower.replica_id))
        return
    yield sample(
        "brokertrio_replication_source_connected", float(replication.slave.source is not None)
    )
    if (own := replication.lag) is not None:
        yield from _lag(own)


def _failover_samples(autopilot: Autopilot, now: float, *, is_master: bool) -> Iterator[Sample]:
    found = autopilot.describe_situation(now)
    # Failover is *armed* if the other replica has it too, and no operator has paused it or
    # has fenced this replica, which forbids it to become the master.
    is_armed = found.peer_is_auto and not found.paused_s and not found.state.fenced
    yield sample("brokertrio_takeover_armed", float(is_armed))
    yield sample("brokertrio_takeover_cut_off", float(is_cut_off(found)))
    if found.settings.learners_step_in and is_master:
        yield sample("brokertrio_learner_ready", float(has_learner_ready(found)))
    epochs = {action.cause: action.epoch for action in autopilot.status().actions}
    for cause, (kind, _) in CAUSES.items():
        count = autopilot.counts[kind, cause]
        yield sample("brokertrio_automatic_orders_total", count, kind, cause)
        yield sample("brokertrio_automatic_order_epoch", epochs.get(cause, 0), kind, cause)


def counter_samples(replication: Replication) -> Iterator[Sample]:
    """Yield the counters of streams, waits and refusals."""
    stats = replication.stats
    acks = replication.acks
    yield sample("brokertrio_replication_transferred_bytes_total", stats.bytes_sent, "sent")
    yield sample("brokertrio_replication_transferred_bytes_total", stats.bytes_received, "received")
    yield sample("brokertrio_replication_attached_total", stats.attached)
    yield sample("brokertrio_replication_waiting", acks.waiting_count)
    yield sample("brokertrio_replication_wait_seconds", acks.waits_s)
    for reason, count in replication.refusals.counts.items():
        yield sample("brokertrio_replication_refused_total", count, reason)
    yield sample("brokertrio_replication_sends_refused_total", acks.refused_no_slave, "no_slave")
    yield sample("brokertrio_replication_sends_refused_total", acks.refused_role, "role")
    yield sample("brokertrio_replication_sends_refused_total", acks.refused_busy, "busy")
    yield sample("brokertrio_replication_cut_bytes_total", stats.cut_bytes)


def forwarding_samples(send_forwarder: SendForwarder) -> Iterator[Sample]:
    """Yield how many sends are held, and what became of earlier ones."""
    yield sample("brokertrio_sends_waiting_for_master", send_forwarder.waiting_count)
    for outcome, count in send_forwarder.counts.items():
        yield sample("brokertrio_held_sends_total", count, outcome)


def _lag(lag: ReplicationLag) -> Iterator[Sample]:
    replica = str(lag.replica_id)
    yield sample("brokertrio_replication_lag_bytes", lag.bytes, replica)
    yield sample("brokertrio_replication_lag_messages", lag.messages, replica)
    yield sample("brokertrio_replication_lag_seconds", lag.ms / 1_000, replica)
