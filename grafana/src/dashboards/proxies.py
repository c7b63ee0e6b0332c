"""Builds the dashboard of the gRPC proxies: their state, calls, clients and resources.

Of a call's status codes, 20000 is success and 40401 a receive that found no message.

Each call such as `board.graph` adds a Grafana panel. `q(expr, legend)` makes a query, in which
`[c]` becomes the label matcher of the chosen cluster. `steps` gives colours by threshold, `states`
a word and a colour for a value, and `or_none` a line at 0 while there is no series.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    CLUSTER_VARIABLE,
    GREEN,
    RATE,
    RED,
    Dashboard,
    Variable,
    or_none,
    q,
    states,
    steps,
)

PROXY = Variable("proxy", "instance", "brokertrio_proxy_workers{[c]}", title="Proxy")
OWN = '[c],instance=~"$proxy"'
OF = f'{OWN},node_type="proxy"'


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-proxies",
        "Broker Trio / Proxies",
        "The proxies through which gRPC clients reach the brokers.",
        variables=(CLUSTER_VARIABLE, PROXY),
    )
    _state(board)
    _calls(board)
    _resources(board)
    return board


def _state(board: Dashboard) -> None:
    board.row("State")
    board.timeline(
        "Ready",
        "Whether each proxy serves calls.",
        q(f"max by (instance) (brokertrio_ready{{{OF}}}) or max by (instance) (0 * up{{{OF}}})", "{{instance}}"),
        mappings=states(not_ready=(0, RED), ready=(1, GREEN)), width=8, height=8,
    )  # fmt: skip
    board.timeline(
        "Nameservers reachable",
        "Without a nameserver a proxy serves from its last routes.",
        q(f"max by (instance) (brokertrio_proxy_nameservers_reachable{{{OWN}}})", "{{instance}}"),
        mappings=states(no=(0, RED), yes=(1, GREEN)), width=8, height=8,
    )  # fmt: skip
    board.stat(
        "Worker restarts in the last hour",
        "Worker processes that exited and were started again.",
        q(f"sum(increase(brokertrio_proxy_worker_restarts_total{{{OWN}}}[1h])) or vector(0)"),
        width=8, height=8, thresholds=steps(GREEN, (1, RED)), decimals=0,
    )  # fmt: skip


def _calls(board: Dashboard) -> None:
    board.row("Calls")
    board.graph(
        "Messages",
        "Messages per second: in from producers, out to consumers.",
        q(f"sum by (direction) (rate(brokertrio_proxy_messages_total{{{OWN}}}{RATE}))" + or_none("direction"), "{{direction}}"),
        unit="mps",
    )  # fmt: skip
    board.graph(
        "Calls",
        "Calls per second by method.",
        q(f"sum by (method) (rate(brokertrio_proxy_calls_total{{{OWN}}}{RATE}))" + or_none("method"), "{{method}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Failed calls",
        "Calls per second by status code, without successes and empty receives. 4xxxx is the client's mistake, 5xxxx the cluster's.",
        q(f'sum by (method, code) (rate(brokertrio_proxy_calls_total{{{OWN},code!~"20000|40401"}}{RATE}))' + or_none("method"), "{{method}} {{code}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Call latency",
        "p99 by method, without receives and telemetry streams, which wait on purpose.",
        q(f"histogram_quantile(0.99, sum by (le, method) (rate(brokertrio_proxy_call_duration_seconds_bucket{{{OWN}}}{RATE}))) >= 0" + or_none("method"), "{{method}}"),
        unit="s",
    )  # fmt: skip
    board.graph(
        "Calls waiting for a master",
        "During a failover calls wait here instead of failing.",
        q(f"brokertrio_proxy_calls_waiting_for_master{{{OWN}}}", "{{instance}}"),
    )  # fmt: skip
    board.graph(
        "Clients",
        "Connected clients by type.",
        q(f"sum by (type) (brokertrio_proxy_clients{{{OWN}}})" + or_none("type"), "{{type}}"),
    )  # fmt: skip


def _resources(board: Dashboard) -> None:
    board.row("Resources")
    worker_cpu = f"rate(brokertrio_proxy_worker_cpu_seconds_total{{{OWN}}}{RATE})"
    board.graph(
        "Busiest worker",
        "The share of a core that each proxy's busiest worker uses. Near 100% it is saturated.",
        q(f"max by (instance) ({worker_cpu})", "{{instance}}"),
        unit="percentunit", thresholds=steps(GREEN, (limits.PROXY_WORKER_CPU_RATIO, RED)),
    )  # fmt: skip
    board.graph(
        "CPU",
        "Cores used by each worker. If all are near 1, add workers or proxies.",
        q(worker_cpu, "{{instance}} {{worker}}"),
    )  # fmt: skip
    board.graph(
        "Memory",
        "Resident memory of the main process.",
        q(f"process_resident_memory_bytes{{{OF}}}", "{{instance}}"),
        unit="bytes",
    )  # fmt: skip
    board.graph(
        "Buffered bytes",
        "Requests and responses that all workers hold.",
        q(f"sum by (kind) (brokertrio_proxy_buffered_bytes{{{OWN}}})" + or_none("kind"), "{{kind}}"),
        unit="bytes",
    )  # fmt: skip
