"""Defines the alerts on nameservers and their routes, and on drills that have not passed for long.

Besides routes, a nameserver keeps each pair's epoch record; metrics call it a `witness` in that
role.

Each `AlertRule` becomes a Prometheus rule and a runbook. promtool tests that it fires with each set
of series in `fires`, and not with `silent`. Samples are 15 s apart: "1x2 0x20" is three of 1 and
then 21 of 0, and "0+9x60" grows by 9.
"""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, IF_HOST_LOST, NAMESERVER, NAMESERVER_2, PLAY, AlertRule

COMPARE = (
    "`broker-trio cluster nameservers` shows which ones respond, and how their route tables differ."
)
UP_N = f'up{{{NAMESERVER},job="broker-trio"}}'
UP_N2 = f'up{{{NAMESERVER_2},job="broker-trio"}}'
MASTERS = 'brokertrio_ns_broker_last_heartbeat_timestamp_seconds{broker_id="0"}'
IS_DRAINED = "on (cluster, instance, broker_name) brokertrio_ns_write_wiped"
MASTER_A = f'brokertrio_ns_broker_last_heartbeat_timestamp_seconds{{{NAMESERVER},broker_name="a",broker_id="0"}}'
MASTER_B = MASTER_A.replace('"a"', '"b"')
DRAINED_A = f'brokertrio_ns_write_wiped{{{NAMESERVER},broker_name="a"}}'
NAMESERVERS = (
    AlertRule(
        name="NameserverDown",
        severity="ticket",
        expr='up{node_type="nameserver"} == 0 or brokertrio_ready{node_type="nameserver"} == 0',
        wait="1m",
        summary="Nameserver {{ $labels.instance }} is unreachable or not ready",
        description="Prometheus cannot scrape it, or it reports that it is not ready.",
        examples={"instance": "10.0.0.5:9878"},
        dashboard="bt-ns",
        panel="Ready",
        meaning="One nameserver is unavailable. Clients use the others.",
        affected="None while a majority of the nameservers is up. Automatic failover needs that majority.",
        steps=[COMPARE],
        remedy=f"Check `systemctl status broker-trio-nameserver` on its host, and start the unit or run `{PLAY}nameservers`. {IF_HOST_LOST}",
        checked_at="3m",
        fires=[
            {UP_N: "1x2 0x20"},
            {
                UP_N: "1x40",
                f"brokertrio_ready{{{NAMESERVER}}}": "1x2 0x20",
            },
        ],
        silent={
            UP_N: "1x40",
            f"brokertrio_ready{{{NAMESERVER}}}": "1x40",
        },
    ),
    AlertRule(
        name="NameserversAlmostGone",
        severity="page",
        expr='sum by (cluster) (up{node_type="nameserver"}) < 2 and count by (cluster) (up{node_type="nameserver"} == 0) >= 2',
        wait="15s",
        summary="The number of running nameservers in {{ $labels.cluster }} is down to {{ $value }}",
        description="Automatic failover is not possible. With no nameserver, new clients cannot start.",
        examples={"value": "0"},
        dashboard="bt-ns",
        panel="Ready",
        meaning="At least two nameservers are down, and at most one is left.",
        affected="No pair can fail over, and a master that also lacks its slave refuses sends. With no nameserver left, running clients keep their last routes, and new ones cannot start.",
        steps=[COMPARE],
        remedy=f"Start a nameserver on any reachable host first. `{PLAY}nameservers` starts all of them. If their hosts are lost for good, run `{PLAY}recover_majority`, which first shows what may be lost.",
        checked_at="2m",
        fires=[{UP_N: "1x2 0x20", UP_N2: "1x2 0x20"}],
        silent={UP_N: "1x2 0x20", UP_N2: "1x40"},
    ),
    AlertRule(
        name="NameserversDisagree",
        severity="page",
        expr="cluster:brokertrio_ns_route_tables:count > 1",
        wait="90s",  # One scrape interval, and the time that a restarted nameserver needs.
        summary="The nameservers in {{ $labels.cluster }} have {{ $value }} different route tables",
        description="Clients get different routes, depending on the nameserver that they ask.",
        examples={"value": "2"},
        dashboard="bt-ns",
        panel="Route tables",
        meaning="Nameservers do not exchange routes. Their tables differ when a broker can reach only some of them.",
        affected="Clients of the nameserver with the wrong table miss a broker or use an outdated master.",
        steps=[
            COMPARE,
            "`broker-trio doctor` shows which nameservers each broker can reach.",
            "The panel *Time since last heartbeat* shows which broker is missing on which nameserver.",
        ],
        remedy=f"Open the network from that broker to that nameserver. If the broker has an outdated list of nameservers, run `{PLAY}site`.",
        if_that_fails="Restart the nameserver with the wrong table. It rebuilds the table within 30 seconds.",
        checked_at="4m",
        fires=[
            {
                f"brokertrio_ns_route_fingerprint{{{NAMESERVER}}}": "5x20",
                f"brokertrio_ns_route_fingerprint{{{NAMESERVER_2}}}": "5x2 6x20",
            }
        ],
        silent={
            f"brokertrio_ns_route_fingerprint{{{NAMESERVER}}}": "5x20",
            f"brokertrio_ns_route_fingerprint{{{NAMESERVER_2}}}": "5x2 6x2 5x20",
        },
    ),
    AlertRule(
        name="WitnessForgot",
        severity="ticket",
        expr="brokertrio_ns_witness_forgot == 1",
        wait="5m",
        summary="Nameserver {{ $labels.instance }} lost its epoch records",
        description="It confirms no leases until it has recovered them from the other nameservers.",
        examples={"instance": "10.0.0.5:9878"},
        dashboard="bt-ns",
        panel="Route tables",
        meaning="Epoch records say which replica is each pair's master. This nameserver's file of them is missing or damaged, and too few other nameservers are available to restore it. Until then it renews no lease.",
        affected="None while a majority of the nameservers has its records.",
        steps=[COMPARE],
        remedy="`broker-trio pair adopt --dry-run` shows which records would be sent to which nameserver. Run it again without `--dry-run` to send them.",
        checked_at="7m",
        fires=[{f"brokertrio_ns_witness_forgot{{{NAMESERVER}}}": "1x40"}],
        silent={f"brokertrio_ns_witness_forgot{{{NAMESERVER}}}": "1x10 0x40"},
    ),
    AlertRule(
        name="BrokerUnregistered",
        severity="ticket",
        expr="brokertrio_nameserver_registered == 0",
        wait="2m",
        summary="Broker {{ $server }} is not registered with nameserver {{ $labels.nameserver }}",
        description="Its last registration there failed.",
        dashboard="bt-ns",
        panel="Registrations by broker",
        meaning="The broker cannot reach this nameserver, or the nameserver refuses it.",
        affected="Clients that use this nameserver do not see the broker.",
        steps=[COMPARE, "`broker-trio doctor` shows why the registration fails."],
        remedy=f"Start the nameserver if it is down. Otherwise run `{PLAY}site`, which corrects their addresses, cluster secret and firewalls.",
        checked_at="3m",
        fires=[{f'brokertrio_nameserver_registered{{{BROKER},nameserver="n1"}}': "0x20"}],
        silent={f'brokertrio_nameserver_registered{{{BROKER},nameserver="n1"}}': "1x20"},
    ),
    AlertRule(
        name="BrokerUnregisteredEverywhere",
        severity="page",
        expr="max by (cluster, node_id, instance) (brokertrio_nameserver_registered) == 0",
        wait="1m",
        summary="Broker {{ $broker }} is not registered with any nameserver",
        description="Clients stop using it when they next refresh their routes.",
        dashboard="bt-ns",
        panel="Registrations by broker",
        meaning="The broker cannot register with any of its nameservers.",
        affected="All clients of this broker lose their route to it.",
        steps=[
            "Run `broker-trio doctor` on your machine and on the broker's host. It tests the nameservers' ports from where it runs."
        ],
        remedy=f"Start the nameservers if they are down, and open the network to them if only this host cannot reach them. If they refuse the broker, run `{PLAY}site`, which gives all the same cluster secret.",
        checked_at="3m",
        fires=[
            {
                f'brokertrio_nameserver_registered{{{BROKER},nameserver="n1"}}': "0x20",
                f'brokertrio_nameserver_registered{{{BROKER},nameserver="n2"}}': "0x20",
            }
        ],
        silent={
            f'brokertrio_nameserver_registered{{{BROKER},nameserver="n1"}}': "0x20",
            f'brokertrio_nameserver_registered{{{BROKER},nameserver="n2"}}': "1x20",
        },
    ),
    AlertRule(
        name="RouteNotFound",
        severity="ticket",
        expr=f'sum by (cluster, instance) (rate(brokertrio_ns_route_requests_total{{result="not_found"}}[5m])) / sum by (cluster, instance) (rate(brokertrio_ns_route_requests_total[5m])) > {limits.NOT_FOUND_RATIO}',
        wait="5m",
        summary="Clients ask nameserver {{ $labels.instance }} for topics that do not exist",
        description="{{ $value | humanizePercentage }} of route requests find no topic.",
        examples={"instance": "10.0.0.5:9878"},
        dashboard="bt-ns",
        panel="Route requests",
        meaning="Over 5% of route requests find no topic: a client uses a wrong name, or a topic was deleted.",
        affected="That client cannot send or consume.",
        steps=[
            "Run `journalctl -u broker-trio-nameserver | grep route.not_found` on the nameserver's host. Each line has the client (`peer`) and the `topic`. At most one line is logged in ten seconds, and `untold_before` counts the omitted ones.",
            "`broker-trio topic list` shows whether the topic is missing or misspelled.",
            "`broker-trio client list` identifies the client. If the client has never reached a broker, `ss -Htn 'sport = :9876' | sort -k 5` on the nameserver's host shows its connection.",
        ],
        remedy=f"Correct the name in the client, or add the topic to `topics` in the inventory and run `{PLAY}topics`.",
        checked_at="12m",
        fires=[
            {
                f'brokertrio_ns_route_requests_total{{{NAMESERVER},result="found"}}': "0+9x60",
                f'brokertrio_ns_route_requests_total{{{NAMESERVER},result="not_found"}}': "0+1x60",
            }
        ],
        silent={
            f'brokertrio_ns_route_requests_total{{{NAMESERVER},result="found"}}': "0+99x60",
            f'brokertrio_ns_route_requests_total{{{NAMESERVER},result="not_found"}}': "0+1x60",
        },
    ),
    AlertRule(
        name="AllBrokersDrained",
        severity="page",
        expr=f"count by (cluster, broker_name) ({MASTERS} and {IS_DRAINED}) unless on (cluster) ({MASTERS} unless {IS_DRAINED})",
        wait="30s",
        summary="Broker {{ $labels.broker_name }} is drained, and no other in {{ $labels.cluster }} takes sends",
        description="No master has the write permission at any nameserver.",
        dashboard="bt-ns",
        panel="Drained brokers",
        meaning="An operator has closed (drained) the last broker that took sends, or the others have failed since. The canary skips drained brokers.",
        affected="All producers, once they have refreshed their routes. Consumers can still read.",
        steps=["`broker-trio events --since 1h` shows who drained it."],
        remedy="Unless sends must stay stopped, open it again with `broker-trio cluster undrain broker-a`.",
        checked_at="1m",
        fires=[{MASTER_A: "1x4", DRAINED_A: "1x4"}],
        silent={MASTER_A: "1x4", MASTER_B: "1x4", DRAINED_A: "1x4"},
    ),
    AlertRule(
        name="BrokerLeftDrained",
        severity="ticket",
        expr="max by (cluster, broker_name) (brokertrio_ns_write_wiped) == 1",
        wait="30m",
        summary="Broker {{ $labels.broker_name }} in {{ $labels.cluster }} is still drained",
        description="Its write permission was removed and not given back.",
        dashboard="bt-ns",
        panel="Drained brokers",
        meaning="An operator closed the broker to producers, and has not reopened it.",
        affected="Topics that exist only on this broker take no sends. For other topics, the other brokers carry its load.",
        steps=["Reopen the broker with `broker-trio cluster undrain broker-a`."],
        remedy="If a decommission was interrupted, run its playbook `broker_trio.cluster.decommission` again instead.",
        checked_at="35m",
        fires=[{DRAINED_A: "1x200"}],
        silent={DRAINED_A: "1x60"},
    ),
    AlertRule(
        name="DrillProofOld",
        severity="ticket",
        expr=f"time() - brokertrio_drill_last_success_timestamp_seconds > {limits.DRILL_AGE_DAYS * 86_400}",
        wait="1h",
        summary="Drill {{ $labels.drill }} has not passed on {{ $labels.pair }} for {{ $value | humanizeDuration }}",
        description="Its result may be out of date. An age of over 50 years means that it has never passed.",
        examples={"value": "92d 4h 0m 0s"},
        dashboard="bt-drills",
        panel="Last runs",
        meaning="This failure rehearsal last passed over 90 days ago. An age of over 50 years means never.",
        affected="None yet.",
        steps=["`broker-trio drill list` shows which fault the drill injects, and for how long."],
        remedy=f"At a quiet time, run `{PLAY}drills.DRILL -e pair=broker-a -e confirm=CLUSTER --check`, read the plan and its expected impact, and repeat without `--check`.",
        checked_at="2h",
        fires=[
            {
                'brokertrio_drill_last_success_timestamp_seconds{cluster="c",pair="a",drill="kill_master"}': "-8000000x600"
            }
        ],
        silent={
            'brokertrio_drill_last_success_timestamp_seconds{cluster="c",pair="a",drill="kill_master"}': "0x600"
        },
    ),
)
