"""Builds the Grafana dashboard that operators open first: alerts, health, traffic and disks.

`python -m grafana.src` saves the result as JSON. Each call such as `board.stat` adds a panel with a
title, a description and queries. They use these helpers:

    q(expr, legend)          a PromQL query; `[c]` in it becomes `cluster="$cluster"`, the cluster
                             that the viewer has chosen
    steps(RED, (1, GREEN))   thresholds: red, and green from 1 on
    states(no=(0, RED))      shows the value 0 as a red "no"
    words(page=RED)          shows the text "page" in red

In a table, "Value #A" is the column of the first query, "Value #B" that of the second, and so on.
Grafana's dates are in milliseconds, hence `1000 *`.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    AMBER,
    BLUE,
    CLUSTER_VARIABLE,
    EPOCHS,
    GREEN,
    ORDERS,
    RED,
    RESTARTS,
    Dashboard,
    q,
    states,
    steps,
    words,
)
from grafana.src.dashboards.canary import add_canary

BROKERS = 'up{[c],node_type="broker"}'  # This series stays, at 0, when a broker is down.
PAIRS = f"count(count by (node_id) ({BROKERS}))"
"""The number of broker names. `BROKERS` has a series for each replica instead."""
MASTERS = 'brokertrio_ready{[c],node_type="broker"} == 1 and on (cluster, instance) brokertrio_broker_info{[c],role="master"} unless on (cluster, instance) brokertrio_may_write{[c]} == 0'
"""Masters that are ready and may write. A broker in no pair reports no `may_write`."""

FIRING = '(1000 * ALERTS_FOR_STATE{cluster=~"$cluster|"} and ignoring (alertstate) ALERTS{cluster=~"$cluster|",alertstate="firing",severity!="info"})'
"""When each firing alert began. `"$cluster|"` also matches alerts without the label `cluster`."""
WHERE = {
    "node_id": "Broker", "host": "Host", "instance": "Instance", "topic": "Topic",
    "consumer_group": "Group", "reason": "Reason", "replica": "Replica", "drill": "Drill",
    "pair": "Pair", "nameserver": "Nameserver", "broker_name": "Broker name", "rule_group": "Rules",
    "cause": "Cause", "producer_group": "Producers", "mountpoint": "Mount point",
    "path": "Path", "target": "Address",
}  # fmt: skip
"""Labels that say what an alert is about, and their columns; the others (`area`, `job`) are noise."""
NOTHING = 'label_replace(vector(1000 * time()), "alertname", "no alerts are firing", "", "")'
"""The row that the table of alerts shows instead of being empty."""


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-overview",
        "Broker Trio / Overview",
        "Start here: firing alerts and the health of the cluster.",
        variables=(CLUSTER_VARIABLE,),
        # These mark changes of roles, actions of automatic failover and restarts in every graph.
        annotations=(EPOCHS, ORDERS, RESTARTS),
    )
    add_canary(board)  # The row "What clients see", which a test client, the canary, measures.
    _health(board)
    _traffic(board)
    _disks(board)
    return board


def _health(board: Dashboard) -> None:
    board.row("Alerts and health")
    board.table(
        "Firing alerts",
        "Alerts that are firing, pages first. `broker-trio runbook NAME` prints the runbook of one, and the console has it at /runbooks/NAME.",
        q(f"min by (severity, alertname, {', '.join(WHERE)}) ({FIRING}) or on () {NOTHING}"),
        unit="dateTimeFromNow", height=8, sort=("Severity", "Since"),
        names={"severity": "Severity", "alertname": "Alert", "Value": "Since", **WHERE},
        words={"Severity": words(page=RED, ticket=AMBER)},
        units={"Since": "dateTimeFromNow"},
    )  # fmt: skip
    bad_below_1 = steps(RED, (1, GREEN))
    board.stat(
        "Writable brokers",
        "Share of brokers with a master that is ready and may write. Sends to the other brokers fail.",
        q(f"count(count by (node_id) ({MASTERS})) / {PAIRS} or vector(0)"),
        unit="percentunit", thresholds=bad_below_1,
    )  # fmt: skip
    board.stat(
        "Nameservers ready",
        "Share of nameservers that are ready. Clients need one; a master without its slave needs a majority to accept sends.",
        q('sum(brokertrio_ready{[c],node_type="nameserver"}) / count(up{[c],node_type="nameserver"}) or vector(0)'),
        unit="percentunit", thresholds=bad_below_1,
    )  # fmt: skip
    board.stat(
        "Slaves in sync",
        "Share of slaves that are in sync, or are learners that could step in. Below 100%, another failure may stop writes.",
        q(f'(sum(brokertrio_replication_replicas{{[c],state="in_sync"}} or brokertrio_learner_ready{{[c]}}) or vector(0)) / (count({BROKERS}) - {PAIRS} > 0) or vector(1)'),
        unit="percentunit", thresholds=bad_below_1,
    )  # fmt: skip
    board.stat(
        "Different route tables",
        "1 when all nameservers agree. If it stays higher, clients get different routes.",
        q("cluster:brokertrio_ns_route_tables:count{[c]}"),
        thresholds=steps(GREEN, (2, RED)),
    )  # fmt: skip
    board.stat(
        "Sends refused",
        "Messages per second that the store or the pair refused, not counting invalid or forbidden ones.",
        q('sum(rate(brokertrio_store_refused_total{[c],reason!~"too_large|no_permission"}[$__rate_interval])) + (sum(rate(brokertrio_replication_sends_refused_total{[c]}[$__rate_interval])) or vector(0))'),
        unit="mps", thresholds=steps(GREEN, (0.001, RED)),
    )  # fmt: skip
    board.stat(
        "Oldest unconsumed message",
        "Age of the oldest message that a consumer group has not acknowledged.",
        q("max(group:rocketmq_consumer_lag:seconds{[c]})"),
        unit="s", thresholds=steps(GREEN, (60, AMBER), (limits.LAG_AGE_S, RED)),
    )  # fmt: skip


def _traffic(board: Dashboard) -> None:
    board.row("Traffic and consumer lag")
    board.graph(
        "Messages in and out",
        "Messages per second over all brokers. If none come in, the producers or all masters have stopped.",
        q('sum(rate(rocketmq_messages_in_total{[c],is_system="false"}[$__rate_interval]))', "in"),
        q('sum(rate(rocketmq_messages_out_total{[c],is_system="false"}[$__rate_interval])) or vector(0)', "out"),
        unit="mps", width=6,
    )  # fmt: skip
    board.graph(
        "Send latency",
        "Time from a send request to its response, including the flush and replication.",
        q("histogram_quantile(0.5, sum by (le) (rate(brokertrio_store_put_duration_seconds_bucket{[c]}[$__rate_interval])))", "p50"),
        q("histogram_quantile(0.99, sum by (le) (rate(brokertrio_store_put_duration_seconds_bucket{[c]}[$__rate_interval])))", "p99"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.PUT_P99_S, RED)),
    )  # fmt: skip
    board.graph(
        "Consumer lag, top 10",
        "Unacknowledged messages, whether or not consumers are connected.",
        q("topk(10, group:rocketmq_consumer_lag:messages{[c]})", "{{consumer_group}} on {{topic}}"),
        width=6, thresholds=steps(GREEN, (limits.LAG_MESSAGES, RED)),
    )  # fmt: skip
    board.graph(
        "Consumer lag by age, top 10",
        "Age of the oldest unacknowledged message. It grows while the group does not consume.",
        q("topk(10, group:rocketmq_consumer_lag:seconds{[c]})", "{{consumer_group}} on {{topic}}"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.LAG_AGE_S, RED)),
    )  # fmt: skip


def _disks(board: Dashboard) -> None:
    board.row("Disks and brokers")
    avail = 'brokertrio_store_filesystem_avail_bytes{[c],area="commitlog"}'
    size = 'brokertrio_store_filesystem_size_bytes{[c],area="commitlog"}'
    board.graph(
        "Free disk space",
        "Free share of each store's disk, and a 6-hour forecast from the last 30 minutes.",
        q(f"{avail} / {size}", "{{instance}}"),
        q(f"clamp(predict_linear({avail}[30m], {limits.DISK_FORECAST_S}) / {size}, 0, 1)", "{{instance}} in 6 h"),
        unit="percentunit", thresholds=steps(RED, (limits.DISK_FREE_RATIO, GREEN)), height=10,
    )  # fmt: skip
    board.table(
        "Brokers",
        "Role, epoch, start time and nameserver registrations of each replica. Unreachable means that Prometheus cannot scrape it.",
        q(f'max by (instance, node_id, role) (brokertrio_broker_info{{[c]}}) or on (instance) max by (instance, node_id, role) (label_replace({BROKERS}, "role", "unreachable", "", ""))'),
        q("max by (instance) (brokertrio_epoch{[c]}) or max by (instance) (0 * brokertrio_broker_info{[c]})"),
        q('max by (instance) (1000 * process_start_time_seconds{[c],node_type="broker"})'),
        q("sum by (instance) (brokertrio_nameserver_registered{[c]})"),
        q(f'max by (instance) (brokertrio_ready{{[c],node_type="broker"}}) or max by (instance) (0 * {BROKERS})'),
        q("max by (instance) (process_resident_memory_bytes{[c],node_type=\"broker\"})"),
        width=16, height=10, join="instance", sort=("Broker", "Role"),
        names={"node_id": "Broker", "instance": "Instance", "role": "Role", "Value #E": "Ready", "Value #C": "Started", "Value #B": "Epoch", "Value #D": "Nameservers", "Value #F": "Memory"},
        words={"Ready": states(no=(0, RED), yes=(1, GREEN)), "Role": words(master=GREEN, slave=BLUE, joining=AMBER, unreachable=RED)},
        hide=("Value #A",), units={"Started": "dateTimeFromNow", "Memory": "bytes"},
    )  # fmt: skip
