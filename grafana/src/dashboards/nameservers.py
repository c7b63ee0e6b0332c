"""Builds the dashboard of nameservers: their route tables, brokers and requests for routes.

Nameservers also keep epoch records; `witness_forgot` means that one has lost them.

Each call such as `board.graph` adds a Grafana panel. `q(expr, legend)` makes a query, in which
`[c]` becomes the label matcher of the chosen cluster. `steps` gives colours by threshold, and
`states` a word and a colour for a value. In a table, "Value #A" is the column of the first query,
and so on.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    CLUSTER_VARIABLE,
    GREEN,
    RATE,
    RED,
    Dashboard,
    Variable,
    q,
    states,
    steps,
)

NAMESERVER = Variable("nameserver", "instance", "brokertrio_ns_topics{[c]}", title="Nameserver")
OF = '[c],node_type="nameserver",instance=~"$nameserver"'
NS = '[c],instance=~"$nameserver"'


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-ns",
        "Broker Trio / Nameservers",
        "Compares the nameservers, which do not exchange routes with each other.",
        variables=(CLUSTER_VARIABLE, NAMESERVER),
    )
    _agree(board)
    _brokers(board)
    _requests(board)
    return board


def _agree(board: Dashboard) -> None:
    board.row("Consistency")
    board.timeline(
        "Ready",
        "Whether each nameserver serves requests.",
        q(f"max by (instance) (brokertrio_ready{{{OF}}}) or max by (instance) (0 * up{{{OF}}})", "{{instance}}"),
        mappings=states(not_ready=(0, RED), ready=(1, GREEN)), width=8, height=8,
    )  # fmt: skip
    board.stat(
        "Different route tables",
        "1 when all nameservers agree. If it stays higher, clients get different routes.",
        q("cluster:brokertrio_ns_route_tables:count{[c]}"),
        height=8, thresholds=steps(GREEN, (2, RED)),
    )  # fmt: skip
    board.table(
        "Route tables",
        "Equal fingerprints mean equal route tables. A nameserver that lost its epoch records confirms no leases.",
        q(f"max by (instance) (brokertrio_ns_route_fingerprint{{{NS}}})"),
        q(f"sum by (instance) (brokertrio_ns_brokers{{{NS}}}) or max by (instance) (0 * brokertrio_ns_topics{{{NS}}})"),
        q(f"max by (instance) (brokertrio_ns_topics{{{NS}}})"),
        q(f"max by (instance) (brokertrio_ns_witness_forgot{{{NS}}})"),
        join="instance", units={"Fingerprint": "none"},
        names={"instance": "Nameserver", "Value #A": "Fingerprint", "Value #B": "Brokers", "Value #C": "Topics", "Value #D": "Lost epoch records"},
        words={"Lost epoch records": states(no=(0, GREEN), yes=(1, RED))},
    )  # fmt: skip


def _brokers(board: Dashboard) -> None:
    board.row("Broker registrations")
    board.table(
        "Time since last heartbeat",
        "For each broker and nameserver. A missing or old entry means that the broker cannot reach that nameserver.",
        q(f"time() - max by (broker_name, broker_id, instance) (brokertrio_ns_broker_last_heartbeat_timestamp_seconds{{{NS}}})"),
        unit="s", width=8, sort=("-Age",),
        names={"broker_name": "Broker", "broker_id": "Id", "instance": "Nameserver", "Value": "Age"},
        thresholds=steps(GREEN, (limits.HEARTBEAT_AGE_S, RED)),
    )  # fmt: skip
    board.graph(
        "Brokers registered",
        "Registered brokers by role.",
        q(f"sum by (instance, role) (brokertrio_ns_brokers{{{NS}}})", "{{instance}} {{role}}"),
    )  # fmt: skip
    board.graph(
        "Registrations",
        "Registrations per second by result. New and rejected ones are rare in a stable cluster.",
        q(f"sum by (result) (rate(brokertrio_ns_registrations_total{{{NS}}}{RATE}))", "{{result}}"),
        unit="reqps",
    )  # fmt: skip
    board.stat(
        "Brokers lost in the last hour",
        "Brokers removed because their heartbeats stopped or their connection closed, at the nameserver that lost the most.",
        q(f"max(sum by (instance) (increase(brokertrio_ns_expirations_total{{{NS}}}[1h]))) or vector(0)"),
        width=8, thresholds=steps(GREEN, (1, RED)), decimals=0,
    )  # fmt: skip
    board.stat(
        "Drained brokers",
        "Brokers whose write permission an operator has removed.",
        q(f"count(count by (broker_name) (brokertrio_ns_write_wiped{{{NS}}})) or vector(0)"),
        width=8,
    )  # fmt: skip
    board.stat(
        "Successful registrations",
        "Share of broker-nameserver connections whose last registration succeeded, as the brokers report it.",
        q("avg(brokertrio_nameserver_registered{[c]})"),
        unit="percentunit", width=8, thresholds=steps(RED, (1, GREEN)),
    )  # fmt: skip
    board.timeline(
        "Registrations by broker",
        "Whether each replica's last registration with each nameserver succeeded.",
        q("brokertrio_nameserver_registered{[c]}", "{{instance}} at {{nameserver}}"),
        mappings=states(failed=(0, RED), registered=(1, GREEN)), width=24,
    )  # fmt: skip


def _requests(board: Dashboard) -> None:
    board.row("Client requests")
    board.graph(
        "Route requests",
        "Route requests per second. not_found means that no broker has the topic.",
        q(f"sum by (instance, result) (rate(brokertrio_ns_route_requests_total{{{NS}}}{RATE}))", "{{instance}} {{result}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Route request latency",
        "p99 of route requests; 0 if there were none in five minutes.",
        q(f"histogram_quantile(0.99, sum by (le, instance) (rate(brokertrio_ns_route_duration_seconds_bucket{{{NS}}}[5m]))) >= 0 or sum by (instance) (0 * brokertrio_ns_route_duration_seconds_count{{{NS}}})", "{{instance}}"),
        unit="s",
    )  # fmt: skip
    board.graph(
        "Connections",
        "Open connections of clients and brokers.",
        q(f"brokertrio_connections{{{OF}}}", "{{instance}}"),
    )  # fmt: skip
