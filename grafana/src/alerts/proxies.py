"""Defines the alerts on the proxies, with their runbooks.

A proxy (broker_trio/proxy/) is stateless, and has one or more worker processes. A call's `code`
is RocketMQ's status: 20000 is success, 4xxxx the client's mistake, and 5xxxx the cluster's.

Each `AlertRule` becomes a Prometheus rule, a runbook and promtool tests, in which it must fire with
the series `fires` and not with `silent`. Samples are 15 s apart: "1x2 0x20" is three of 1 and then
21 of 0, and "0+5x6" grows by 5.
"""

from grafana.src import limits
from grafana.src.alerts.alert import PAIR, PLAY, AlertRule
from grafana.src.scrapes import TWO_SCRAPES

PROXY = 'cluster="c",node_type="proxy",node_id="p1",instance="p1"'
PROXY_2 = 'cluster="c",node_type="proxy",node_id="p2",instance="p2"'
UP, UP_2 = (f'up{{{one},job="broker-trio"}}' for one in (PROXY, PROXY_2))
READY, READY_2 = (f"brokertrio_ready{{{one}}}" for one in (PROXY, PROXY_2))
MESSAGES = f'brokertrio_proxy_messages_total{{{PROXY},direction="in"}}'
SENT, FAILED = (
    f'brokertrio_proxy_calls_total{{{PROXY},method="SendMessage",code="{code}"}}'
    for code in (20000, 50400)
)
WORKER_CPU = "brokertrio_proxy_worker_cpu_seconds_total"
CPU_1, CPU_2, CPU_3 = (f'{WORKER_CPU}{{{PROXY},worker="{number}"}}' for number in (1, 2, 3))
DOCTOR = "`broker-trio doctor` lists the proxies that the nameservers have heard from."
START = f"Check `systemctl status broker-trio-proxy` on its host, and start the unit or run `{PLAY}proxies`."
PROXIES = (
    AlertRule(
        name="ProxyDown",
        severity="ticket",
        expr='up{node_type="proxy"} == 0 or brokertrio_ready{node_type="proxy"} == 0',
        wait="2m",
        summary="Proxy {{ $labels.instance }} does not respond to the monitor",
        description="Prometheus cannot scrape it, or it reports that it is not ready.",
        examples={"instance": "10.0.0.5:8083"},
        dashboard="bt-proxies",
        panel="Ready",
        meaning="One gRPC proxy is unavailable. It keeps no data, so nothing is lost.",
        affected="gRPC clients that know only this address. The others use another proxy.",
        steps=[DOCTOR],
        remedy=START,
        checked_at="4m",
        fires=[{UP: "1x2 0x20"}, {UP: "1x40", READY: "1x2 0x20"}],
        silent={UP: "1x2 0x4 1x20", READY: "1x40"},
    ),
    AlertRule(
        name="AllProxiesDown",
        severity="page",
        # Every cluster has proxies by default, but not every cluster has gRPC clients.
        expr='count by (cluster) (up{node_type="proxy"}) and on (cluster) increase(brokertrio_proxy_messages_total[6h]) > 0'
        ' unless on (cluster) brokertrio_ready{node_type="proxy"} == 1',
        wait="30s",
        summary="No proxy in {{ $labels.cluster }} is ready",
        description="gRPC clients can neither send nor receive.",
        dashboard="bt-proxies",
        panel="Ready",
        meaning="Every gRPC proxy is down or not ready, and one of them has carried messages in the last six hours. After that only `ProxyDown` remains.",
        affected="All gRPC clients, and no others.",
        steps=[f"{DOCTOR} A proxy that has started is not ready until a nameserver responds."],
        remedy=f"Start all of them with `{PLAY}proxies`.",
        history="It is silent until Prometheus has seen a message pass a proxy.",
        checked_at="4m",
        fires=[{UP: "1x6 0x20", UP_2: "1x6 0x20", MESSAGES: "0+5x6"}],
        silent={UP: "1x2 0x20", UP_2: "1x40", READY_2: "1x40", MESSAGES: "0+5x2"},
    ),
    AlertRule(
        name="ProxyCallsFailing",
        severity="page",
        expr=f'sum by (cluster, node_id, instance) (rate(brokertrio_proxy_calls_total{{code=~"5...."}}[{TWO_SCRAPES}]))'
        f" / sum by (cluster, node_id, instance) (rate(brokertrio_proxy_calls_total[{TWO_SCRAPES}])) > {limits.PROXY_ERROR_RATIO}",
        wait="3m",  # After the alerts about brokers, which inhibit this one.
        summary="Calls fail at proxy {{ $labels.instance }}",
        description="{{ $value | humanizePercentage }} of its gRPC calls end with a server error.",
        examples={"instance": "10.0.0.5:8083"},
        dashboard="bt-proxies",
        panel="Failed calls",
        meaning="Over 5% of calls fail, because the proxy reaches no master in time or brokers refuse its requests. Mistakes of clients do not count.",
        affected="The gRPC clients of this proxy. They retry, also at other proxies.",
        steps=[
            "The panel *Failed calls* shows the method and the status code. 50400 means that no master responded in time.",
            PAIR,
            "If the pairs are healthy, check the network from the proxy's host to the brokers: `broker-trio doctor` there tries each port.",
        ],
        remedy=f"Open the ports that the proxy cannot reach. If brokers refuse the proxy, run `{PLAY}site`.",
        checked_at="7m",
        fires=[{SENT: "0+60x40", FAILED: "0+40x40"}],
        silent={SENT: "0+100x40", FAILED: "0+1x40"},
    ),
    AlertRule(
        name="ProxySaturated",
        severity="ticket",
        # A connection stays with its worker, so idle workers do not help the clients of a busy one.
        expr=f"max without (worker) (rate({WORKER_CPU}[{TWO_SCRAPES}])) > {limits.PROXY_WORKER_CPU_RATIO}",
        wait="5m",
        summary="Proxy {{ $labels.instance }} has a saturated worker",
        description="Its busiest worker uses {{ $value | humanizePercentage }} of a core.",
        examples={"instance": "10.0.0.5:8083"},
        dashboard="bt-proxies",
        panel="Busiest worker",
        meaning="A worker is a process that can use one core, and one uses over 90% of it.",
        affected="The gRPC clients that are connected to this worker. Their calls take longer, and those of the heaviest clients may time out.",
        steps=[
            "The panel *CPU* shows each worker, and *Call latency* whether calls have become slower.",
            "If the other workers are idle, a few connections bring most of the load. A connection stays with its worker, so spread that load over more client processes.",
            f"{DOCTOR} If one is down, the others have taken its clients.",
        ],
        remedy=f"If all workers are busy, add a host to the group `proxies`. If this host has idle cores, set `grpc_proxy_worker_per_core: true` instead, or raise `workers` in `grpc_proxy_settings` if you have set that. Then run `{PLAY}site`.",
        checked_at="9m",
        fires=[{CPU_1: "0+0.1x60", CPU_2: "0+14.7x60", CPU_3: "0+0.1x60"}],
        # Two workers use 80 % of a core each, and the third has a peak of three minutes.
        silent={CPU_1: "0+12x60", CPU_2: "0+12x60", CPU_3: "0+1x23 38+15x12"},
    ),
    AlertRule(
        name="ProxyWithoutNameservers",
        severity="ticket",
        expr='brokertrio_proxy_nameservers_reachable == 0 unless on (cluster) max by (cluster) (up{node_type="nameserver"}) == 0',
        wait="2m",
        summary="Proxy {{ $labels.instance }} reaches no nameserver",
        description="It serves from its last routes.",
        examples={"instance": "10.0.0.5:8083"},
        dashboard="bt-proxies",
        panel="Nameservers reachable",
        meaning="The nameservers are unreachable from the proxy's host, or refuse its cluster secret. While none responds to the monitor either, [NameserverDown](NameserverDown.md) fires instead.",
        affected="It serves from its last routes, and learns of no new topic, broker or account.",
        steps=["`broker-trio cluster nameservers` shows which nameservers respond."],
        remedy=f"If they respond, run `{PLAY}site`.",
        checked_at="4m",
        fires=[{f"brokertrio_proxy_nameservers_reachable{{{PROXY}}}": "1x2 0x20"}],
        silent={f"brokertrio_proxy_nameservers_reachable{{{PROXY}}}": "1x2 0x4 1x20"},
    ),
)
