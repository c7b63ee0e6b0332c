"""Lists the metric families of a broker in a pair: its role, its slaves, refused peers.

A broker without a pair shows only zeros here. The master exposes the state of its slaves, and each
slave that of its connection to the master. The label `replica` is a replica id (1, 2, …), so it has
few values.
"""

from typing import Final

from broker_trio.metrics.families import counter, gauge, histogram, table
from broker_trio.runtime.histogram import PUT_SECONDS

REFUSED_REASONS: Final = (
    "limit", "timeout", "protocol", "version", "cluster", "key", "duplicate", "role", "epoch",
    "segment", "log", "ack", "record", "metadata",
)  # fmt: skip
"""Why this broker refused a peer's replication connection, or a peer refused ours."""

# fmt: off
PAIR_FAMILIES: Final = table(
    gauge("brokertrio_epoch",
        "This replica's epoch; rises with a new or restarted master, or a new in-sync set."),
    gauge("brokertrio_master", "1 while this replica is its pair's master, else 0."),
    gauge("brokertrio_may_write",
        "1 while this replica may write: it is the master and has a lease."),
    gauge("brokertrio_copies_min", "Copies that SEND_OK requires now."),
    gauge("brokertrio_copies_wanted",
        "Copies that SEND_OK requires by configuration: 2 in mode sync, 1 in mode async."),
    counter("brokertrio_role_changes_total", "Changes of role, epoch or required copies."),
    counter("brokertrio_automatic_orders_total",
        "Automatic failover actions of this replica; the label order is the action.",
        "order cause"),
    gauge("brokertrio_automatic_order_epoch",
        "Epoch of this replica's last automatic failover action; 0 if none is recent.",
        "order cause"),
    gauge("brokertrio_takeover_armed",
        "1 while automatic failover is enabled on both replicas, not paused and not fenced."),
    gauge("brokertrio_takeover_cut_off",
        "1 while too few nameservers hear or reach this replica for it to go on without the "
        "other one."),
    gauge("brokertrio_learner_ready",
        "1 while a learner could take the slave's place at once. Only a master whose learner "
        "steps in reports it."),
    gauge("brokertrio_floating_address_held",
        "1 while this host holds the pair's floating IP address; absent without one."),
    gauge("brokertrio_balancer_checking",
        "1 while the pair's load balancer health-checks this replica; absent without one."),
    gauge("brokertrio_balancer_advertised",
        "1 if routes name the pair's load balancer whenever this replica is the master."),
    gauge("brokertrio_sends_waiting_for_master",
        "Sends waiting here for a master, or being forwarded to it."),
    counter("brokertrio_held_sends_total",
        "Sends that waited for a master: handled here later, passed_on to the master, refused "
        "at a limit, unknown (forwarded, no response), or abandoned by the client.",
        "outcome", "handled passed_on refused unknown abandoned"),
    gauge("brokertrio_replication_replicas",
        "Slaves that are connected (attached), counted for SEND_OK, and in sync.", "state"),
    gauge("brokertrio_replication_lag_bytes",
        "Commit log bytes that a connected slave has not written (with SYNC_FLUSH: flushed). "
        "A slave reports its own lag.",
        "replica"),
    gauge("brokertrio_replication_lag_messages",
        "Estimated replication lag in messages.", "replica"),
    gauge("brokertrio_replication_lag_seconds",
        "Time since the slave was last caught up with the master.", "replica"),
    gauge("brokertrio_replication_last_ack_timestamp_seconds",
        "When a slave last acknowledged new data or was fully caught up.", "replica"),
    counter("brokertrio_replication_transferred_bytes_total",
        "Commit log bytes replicated.", "direction", "sent received"),
    gauge("brokertrio_replication_source_connected",
        "1 while this slave is connected to its master."),
    counter("brokertrio_replication_attached_total", "Replication connections established."),
    gauge("brokertrio_replication_waiting", "Sends that wait for the slave."),
    counter("brokertrio_replication_refused_total",
        "Replication connections that this replica or its peer refused.",
        "reason", REFUSED_REASONS),
    counter("brokertrio_replication_sends_refused_total",
        "Sends refused without being stored: no slave is in sync, this replica may not write, or "
        "too many sends wait for the slave.",
        "reason", "no_slave role busy"),
    counter("brokertrio_replication_cut_bytes_total",
        "Commit log bytes that differed from the master's, and were moved to a file."),
    histogram("brokertrio_replication_wait_seconds",
        "How long sends waited for the slave's acknowledgement or for the timeout.",
        buckets=PUT_SECONDS),
)
