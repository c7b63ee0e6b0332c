"""Builds the dashboard of pairs: which replica may write, how far the slave is behind.

In metrics, `takeover` is automatic failover and an `order` is one of its actions. A pair may have
one address that follows its master: a floating IP address or a load balancer.

Each call such as `board.graph` adds a Grafana panel. `q(expr, legend)` makes a query, in which
`[n]` becomes the label matchers of the chosen cluster and broker. Timelines add gauges of 0 or 1 up
to a number for each state, and `states(slave=(0, BLUE))` shows the number 0 as a blue "slave".
`steps` gives colours by threshold, and `or_none` a line at 0 while there is no series.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    AMBER,
    BLUE,
    EPOCHS,
    GREEN,
    ORDERS,
    RATE,
    RED,
    RESTARTS,
    Dashboard,
    or_none,
    q,
    states,
    steps,
)

SILENT = '0 * count by (node_id) (up{[n],node_type="broker"}) unless on (node_id) brokertrio_broker_info{[n]}'
"""0 for a pair of which no replica can be scraped, so that it does not vanish from a panel."""
LAST_ACK = "brokertrio_replication_last_ack_timestamp_seconds{[n]}"
ROLES = states(
    unreachable=(-1, RED), slave=(0, BLUE), master_without_lease=(1, AMBER), master=(2, GREEN)
)
UNUSED = " or on (node_id) (0 * max by (node_id) (brokertrio_broker_info{[n]}) - 1)"
"""-1 for a broker that is not configured for what a panel shows."""


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-ha",
        "Broker Trio / Replication and roles",
        "Roles, epochs and replication of master/slave pairs.",
        # These mark new epochs, actions of automatic failover and restarts in every graph.
        annotations=(EPOCHS, ORDERS, RESTARTS),
    )
    _roles(board)
    _failover(board)
    _lag(board)
    _add_long_work(board)
    _trouble(board)
    return board


def _roles(board: Dashboard) -> None:
    board.row("Roles")
    board.timeline(
        "Roles over time",
        "Each replica is a slave, a master without a lease (which refuses sends), a master, or unreachable for Prometheus. A pair must never have two masters that write.",
        q("max by (instance, node_id) (brokertrio_master{[n]} + brokertrio_may_write{[n]}) or max by (instance, node_id) (up{[n],node_type=\"broker\"} == 0) - 1", "{{node_id}} {{instance}}"),
        mappings=ROLES, width=10, height=8,
    )  # fmt: skip
    board.stat(
        "Writable replicas",
        "By broker. 0: sends are refused, or both replicas are down. 2: two masters; stop the one with the lower epoch.",
        q(f"sum by (node_id) (brokertrio_may_write{{[n]}}) or {SILENT}", "{{node_id}}"),
        width=3, height=8, thresholds=steps(RED, (1, GREEN), (2, RED)),
    )  # fmt: skip
    board.stat(
        "Copies required",
        "Copies that SEND_OK requires: 2 in a synchronous pair, 1 in a degraded or asynchronous one.",
        q("max by (node_id) (brokertrio_copies_min{[n]})", "{{node_id}}"),
        width=3, height=8,
    )  # fmt: skip
    board.table(
        "Epochs",
        "The epoch of each replica, and of each nameserver's record. They differ only during a change.",
        q("max by (node_id, instance) (brokertrio_epoch{[n]})"),
        q('max by (node_id, instance) (label_replace(brokertrio_ns_record_epoch{cluster="$cluster",broker_name=~"$node"}, "node_id", "$1", "broker_name", "(.+)"))'),
        width=8, names={"node_id": "Broker", "instance": "Instance", "Value #A": "Replica", "Value #B": "Nameserver"},
    )  # fmt: skip


def _failover(board: Dashboard) -> None:
    board.row("Failover and the pair's address")
    board.timeline(
        "Automatic failover",
        "Inactive means that the pair is paused, a replica is fenced, or only one replica has it enabled.",
        q("min by (node_id) (brokertrio_takeover_armed{[n]})" + UNUSED, "{{node_id}}"),
        mappings=states(not_configured=(-1, BLUE), inactive=(0, RED), on=(1, GREEN)),
        width=6,
    )  # fmt: skip
    board.timeline(
        "Learner",
        "Whether a third replica could take the place of one that fails, so that sends keep two copies.",
        q("max by (node_id) (brokertrio_learner_ready{[n]})" + UNUSED, "{{node_id}}"),
        mappings=states(not_configured=(-1, BLUE), not_ready=(0, RED), ready=(1, GREEN)),
        width=6,
    )  # fmt: skip
    board.graph(
        "Automatic failover actions",
        "What each replica has done by itself since its start, and why. A step up is one action.",
        q("brokertrio_automatic_orders_total{[n]} > 0" + or_none("order"), "{{instance}} {{order}} {{cause}}"),
        width=12, height=6,
    )  # fmt: skip
    board.graph(
        "Unreachable master",
        "For how long each nameserver has failed to connect to a master that it could connect to earlier.",
        q('brokertrio_ns_master_unreachable_seconds{cluster="$cluster",broker_name=~"$node"}', "{{broker_name}} from {{instance}}"),
        unit="s", width=12, height=6,
    )  # fmt: skip
    board.timeline(
        "Replicas that are cut off",
        "A replica that too few nameservers hear or reach could not go on without the other one.",
        q("brokertrio_takeover_cut_off{[n]}" + UNUSED, "{{node_id}} {{instance}}"),
        mappings=states(not_configured=(-1, BLUE), connected=(0, GREEN), cut_off=(1, RED)),
    )  # fmt: skip
    board.timeline(
        "Floating IP address",
        "The master's host should hold the pair's floating IP address, and the slave's should not.",
        q("brokertrio_floating_address_held{[n]} + 2 * brokertrio_master{[n]}" + UNUSED, "{{node_id}} {{instance}}"),
        mappings=states(not_configured=(-1, BLUE), slave=(0, BLUE), held_by_the_slave=(1, AMBER), missing=(2, RED), held=(3, GREEN)),
        width=8,
    )  # fmt: skip
    board.timeline(
        "Load balancer checks",
        "Whether the pair's load balancer asks each replica for /master. It must ask both.",
        q("brokertrio_balancer_checking{[n]}" + UNUSED, "{{node_id}} {{instance}}"),
        mappings=states(not_configured=(-1, BLUE), missing=(0, RED), arriving=(1, GREEN)), width=8,
    )  # fmt: skip
    board.timeline(
        "Load balancer in routes",
        "Whether routes name the load balancer while this replica is the master. `broker-trio doctor` says why not.",
        q("brokertrio_balancer_advertised{[n]}" + UNUSED, "{{node_id}} {{instance}}"),
        mappings=states(not_configured=(-1, BLUE), no=(0, RED), yes=(1, GREEN)), width=8,
    )  # fmt: skip


def _lag(board: Dashboard) -> None:
    board.row("Replication lag and latency")
    board.graph(
        "Slaves",
        "Slaves as the master sees them: connected (attached), counted for SEND_OK, and in sync.",
        q("sum by (node_id, state) (brokertrio_replication_replicas{[n]})", "{{node_id}} {{state}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Replication lag",
        "Bytes of the master's commit log that a slave lacks. A slave that is not connected has no line.",
        q("max by (node_id, replica) (brokertrio_replication_lag_bytes{[n]})", "{{node_id}}/{{replica}}"),
        unit="bytes", width=6, thresholds=steps(GREEN, (limits.REPLICATION_LAG_BYTES, RED)),
    )  # fmt: skip
    board.graph(
        "Replication lag in messages and time",
        "How far a slave must catch up before it can be promoted without loss.",
        q("max by (node_id, replica) (brokertrio_replication_lag_messages{[n]})", "{{node_id}}/{{replica}} messages"),
        q("max by (node_id, replica) (brokertrio_replication_lag_seconds{[n]})", "{{node_id}}/{{replica}} seconds"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Time since slave progress",
        "Time since each slave acknowledged new data or was fully caught up. It grows when a slave's disk hangs.",
        q(f"max by (node_id, replica) (clamp_min(timestamp({LAST_ACK}) - {LAST_ACK}, 0))", "{{node_id}}/{{replica}}"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.ACK_AGE_S, RED)),
    )  # fmt: skip
    board.graph(
        "Waiting and refused sends",
        "Sends that wait for the slave, and sends refused without being stored.",
        q("sum by (node_id) (brokertrio_replication_waiting{[n]})", "{{node_id}} waiting"),
        q(f"sum by (node_id, reason) (rate(brokertrio_replication_sends_refused_total{{[n]}}{RATE}))", "{{node_id}} refused/s: {{reason}}"),
        width=12,
    )  # fmt: skip
    board.graph(
        "Replication latency",
        "How long a master waits for its slave's acknowledgement; 0 when nothing is sent.",
        *[
            q(
                f"histogram_quantile({share}, sum by (le, node_id) (rate(brokertrio_replication_wait_seconds_bucket{{[n]}}{RATE}))) >= 0 or sum by (node_id) (0 * brokertrio_replication_wait_seconds_count{{[n]}})",
                f"{{{{node_id}}}} {name}",
            )
            for share, name in ((0.5, "p50"), (0.99, "p99"))
        ],
        unit="s", width=12,
    )  # fmt: skip


def _add_long_work(board: Dashboard) -> None:
    board.row("Copies and rebuilds")
    legend = "{{node_id}} {{replica}} {{kind}}"
    board.graph(
        "Progress of long work",
        "The finished share of a slave's copy, of a recovery's current phase, and of the key index.",
        q("brokertrio_work_done_ratio{[n]}" + or_none("kind"), legend),
        unit="percentunit", width=12,
    )  # fmt: skip
    board.graph(
        "Time left",
        "At the rate of the last minute. Work that gains nothing has no line here.",
        q("brokertrio_work_left_seconds{[n]}" + or_none("kind", "no estimate"), legend),
        unit="s", width=12,
    )  # fmt: skip


def _trouble(board: Dashboard) -> None:
    board.row("Replication connections")
    board.graph(
        "Replication throughput",
        "Commit log bytes per second, as counted by the sender and the receiver.",
        q(f"sum by (instance, direction) (rate(brokertrio_replication_transferred_bytes_total{{[n]}}{RATE}))", "{{instance}} {{direction}}"),
        unit="Bps",
    )  # fmt: skip
    board.graph(
        "Refused replication connections",
        "Connections that either replica refused, for example because of a wrong key, cluster or epoch.",
        q("sum by (reason) (increase(brokertrio_replication_refused_total{[n]}[5m]))", "{{reason}}"),
    )  # fmt: skip
    board.graph(
        "Role changes and reconnects",
        "Changes of role, epoch or copies and new replication connections in five minutes, and bytes truncated from diverged logs.",
        q("sum by (instance) (increase(brokertrio_role_changes_total{[n]}[5m]))", "{{instance}} changes"),
        q("sum by (instance) (increase(brokertrio_replication_attached_total{[n]}[5m]))", "{{instance}} connections"),
        q("sum by (instance) (brokertrio_replication_cut_bytes_total{[n]})", "{{instance}} bytes truncated"),
    )  # fmt: skip
