"""Defines the alerts on what the canary sees as a client, and on the canary itself.

broker_trio/canary/ defines a path and a probe.

A pair's own address is a load balancer or a floating IP address that follows the master. The path
`nameservers` only asks for routes.

Each `AlertRule` becomes a Prometheus rule and a runbook. promtool tests that it fires with each set
of series in `fires`, and not with `silent`. Samples are 15 s apart: "1x4" is five of 1, "0+15x4"
grows by 15, and `_` is a missing one.
"""

from grafana.src import limits
from grafana.src.alerts.alert import NAMESERVER, PAIR, PLAY, AlertRule
from grafana.src.alerts.proxies import READY
from grafana.src.alerts.proxies import UP as PROXY_UP
from grafana.src.scrapes import TWO_SCRAPES

FAILING = f"brokertrio_canary_failing_seconds > {limits.CANARY_FAILING_S}"
SERVING_PROXIES = f'brokertrio_ready{{node_type="proxy"}} == 1 and on (cluster, instance) min_over_time(up{{node_type="proxy"}}[{TWO_SCRAPES}]) == 1'
OF_BROKERS = (
    f'brokertrio_canary_failing_seconds{{path=~"direct|pair_address"}} > {limits.CANARY_FAILING_S}'
)
# A proxy or nameserver that is down has its own alerts, and is part of planned work and of the loss of a host.
OF_PROXIES = f'{FAILING} and on (cluster, proxy) label_replace({SERVING_PROXIES}, "proxy", "$1", "node_id", "(.+)")'
OF_NAMESERVERS = f'brokertrio_canary_failing_seconds{{path="nameservers"}} > {limits.CANARY_FAILING_S} and on (cluster) min_over_time(up{{node_type="nameserver"}}[{TWO_SCRAPES}]) == 1'

CANARY = 'cluster="c",node_type="canary",node_id="m",host="m",instance="m:9882"'
UP = f'up{{{CANARY},job="broker-trio"}}'
DIRECT = f'brokertrio_canary_failing_seconds{{{CANARY},path="direct",broker_name="a"}}'
PROXY = f'brokertrio_canary_failing_seconds{{{CANARY},path="proxy",broker_name="a",proxy="p1"}}'
ROUTES = f'brokertrio_canary_failing_seconds{{{CANARY},path="nameservers"}}'
NAMESERVER_UP = f"up{{{NAMESERVER}}}"
PROBES = f'brokertrio_canary_probes_total{{{CANARY},path="direct",broker_name="a",result="ok"}}'
LOG = "`journalctl -u broker-trio-canary -n 20` on the canary's host"

CANARIES = (
    AlertRule(
        name="CanaryFailing",
        severity="page",
        # With the broker's name as `node_id`, a page that names the cause inhibits this one.
        expr=f'label_replace({OF_BROKERS} or {OF_PROXIES} or {OF_NAMESERVERS}, "node_id", "$1", "broker_name", "(.*)")',
        summary="Client path fails: {{ $labels.path }} {{ $labels.broker_name }} {{ $labels.target }}",
        description="Every probe of the canary on {{ $labels.host }} has failed for {{ $value | humanizeDuration }}.",
        examples={"path": "direct", "target": "10.0.0.1:10911"},
        panel="Failing paths",
        meaning="For 25 s the canary, a test client, could not send and consume on this path: `direct` to the master, through the `pair_address`, or through a `proxy` that is ready. With `nameservers` it gets no routes. If no other alert fires, the servers are healthy, and the fault lies between them and the clients.",
        affected="All clients that use this path from the canary's network. Open connections may still work.",
        steps=[
            f"{LOG} shows the cause in the event `canary.path_fails`. If a name is not resolved, repair DNS and restart nothing. A timeout means dropped packets or a server that hangs; a refusal quotes the server. If a certificate or the account is refused, go to the last step.",
            f"{PAIR} Run it on a broker's host: the canary's host has no account for it. If the pair is healthy there, the network is at fault.",
            "The panel *Failing paths* narrows it down. Only `pair_address`: the load balancer or the floating address. Only one proxy: its link to the canary or the master. All paths: the canary's own network, account or CA.",
            "If probes time out although the port accepts connections, suspect the MTU. From the canary's host, `ping -c 3 -M do -s 1472 HOST` then fails while `ping -c 3 HOST` works.",
        ],
        remedy=f"Fix the security group, firewall rule, MTU or load balancer in front of the address in the alert; `nft list ruleset` on that host shows its own rules. If only the master's host is blocked, move the clients with `{PLAY}switchover -e pair=broker-a`. If the account or a certificate is refused, run `{PLAY}site`.",
        checked_at="1m",
        fires=[
            {DIRECT: "0 0 0 15 30"},
            {PROXY: "0 0 0 15 30", PROXY_UP: "1x4", READY: "1x4"},
            {ROUTES: "0 0 0 15 30", NAMESERVER_UP: "1x4"},
        ],
        # An ordinary failover, and a proxy and the only nameserver that have just come back from a reboot.
        silent={
            DIRECT: "0 0 0 5 20",
            PROXY: "0+15x4",
            PROXY_UP: "1 0 0 0 1",
            READY: "1 _ _ _ 1",
            ROUTES: "0+15x4",
            NAMESERVER_UP: "1 0 0 0 1",
        },
    ),
    AlertRule(
        name="CanarySilent",
        severity="ticket",
        expr=f'up{{node_type="canary"}} unless on (cluster, instance) (rate(brokertrio_canary_probes_total{{path!="nameservers"}}[{TWO_SCRAPES}]) > 0 and on (cluster, instance) up == 1)',
        wait="150s",  # Before TargetMissing, which this one inhibits.
        summary="The canary on {{ $labels.host }} in {{ $labels.cluster }} is silent",
        description="Prometheus cannot scrape it, or it probes no broker.",
        examples={"host": "monitor1"},
        panel="Probes",
        meaning="The canary, a test client, is down, cannot be scraped, or finds no broker: all are drained or Apache's.",
        affected="No client. But unless another canary runs, a fault between the clients and healthy servers pages nobody.",
        steps=[
            f"{LOG} shows why it has stopped probing.",
            "`broker-trio cluster list` shows the brokers that it should find.",
        ],
        remedy=f"Start the canary with `{PLAY}canaries`.",
        checked_at="4m",
        fires=[{UP: "1x2 0x20", PROBES: "0+15x2"}],
        silent={UP: "1x2 0x4 1x20", PROBES: "0+15x2 _x5 0+15x20"},
    ),
)
