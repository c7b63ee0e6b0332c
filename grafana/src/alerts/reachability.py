"""Defines the alerts on replicas that run, but are cut off from the nameservers.

MasterUnreachable is for a firewall that blocks only incoming connections. The master still renews
its lease, so each nameserver also tries to connect to it, and reports for how long that has failed.
The alert's value is `MEMBERS`, the number of in-sync replicas. ReplicaCutOff is for a cut that stops
no send yet, but would stop the next failover.

Each `AlertRule` becomes a Prometheus rule and a runbook. promtool tests that it fires with the
series `fires` and not with `silent`: "0+15x20" grows by 15 every 15 s, and "1x20" stays at 1.
"""

from grafana.src.alerts.alert import ASK_PAIR, BROKER_2, NAMESERVER, NAMESERVER_2, PAIR, AlertRule
from grafana.src.scrapes import latest

UNREACHABLE = "brokertrio_ns_master_unreachable_seconds"
MEMBERS = "brokertrio_ns_record_members"
BY_PAIR = "by (cluster, broker_name)"
# The master's own metrics may be behind the same firewall, so only nameservers are queried.
BY_MOST = f"count {BY_PAIR} ({UNREACHABLE} > 15) * 2 > count {BY_PAIR} ({latest(UNREACHABLE)})"
NAMESERVERS_UP = 'up{node_type="nameserver"}'
NO_MAJORITY_UP = f"2 * sum by (cluster) ({NAMESERVERS_UP}) <= count by (cluster) ({NAMESERVERS_UP})"
"""Every replica is cut off then, and the alerts on the nameservers or their hosts say why."""
FIRST, SECOND = (f'{{{one},broker_name="a"}}' for one in (NAMESERVER, NAMESERVER_2))
REACHABILITY = (
    AlertRule(
        name="MasterUnreachable",
        severity="page",
        expr=f"min {BY_PAIR} ({MEMBERS}) and on (cluster, broker_name) ({BY_MOST})",
        summary="The master of {{ $labels.broker_name }} in {{ $labels.cluster }} runs, but its port is unreachable",
        description="Most nameservers cannot connect to it: check the firewall and the IP address of its host. Replicas in sync: {{ $value }}. With one, the master runs degraded, so its slave cannot replace it. "
        + ASK_PAIR.replace("node_id", "broker_name"),
        dashboard="bt-ha",
        panel="Unreachable master",
        meaning="The master's outgoing connections work, but for 15 s most nameservers have been unable to connect to it, which they could before. No automatic failover has replaced it.",
        affected="Clients probably cannot connect either, so sends and reads fail on this pair. Open connections may still work.",
        steps=[
            f"{PAIR}",
            "On the master's host, `broker-trio doctor --host` checks its address, and `nft list ruleset` shows its firewall. Check security groups too.",
        ],
        remedy="Open the broker's ports to the cluster and its clients, or repair the host's address or DNS record. Nothing needs a restart. Read the verdict before you try anything else. If it says `blocked`, the slave still replicates, and failover is manual or paused or the slave is unreachable too. If it says `wait` and names no replica that takes over by itself, none can: the slave is unreachable too, or the master runs without it (degraded) and has the only copy of its latest messages. Do not promote the slave then.",
        if_that_fails="Read the verdict again. If it says `promote` or `degrade`, run the command that it shows. After a promotion, an asynchronous pair loses what its slave lacks. If you have closed the port to the nameservers on purpose, restart them one at a time, so that they forget that they could connect.",
        checked_at="2m",
        fires=[
            {
                UNREACHABLE + FIRST: "0+15x20",
                UNREACHABLE + SECOND: "0+15x20",
                MEMBERS + FIRST: "1x20",
                MEMBERS + SECOND: "1x20",
            }
        ],
        silent={
            UNREACHABLE + FIRST: "0+15x20",
            UNREACHABLE + SECOND: "0x20",
            MEMBERS + FIRST: "1x20",
            MEMBERS + SECOND: "1x20",
        },
    ),
    AlertRule(
        name="ReplicaCutOff",
        severity="ticket",
        expr=f"brokertrio_takeover_cut_off == 1 unless on (cluster) {NO_MAJORITY_UP}",
        wait="2m",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} would not survive the loss of a replica",
        description="{{ $server }} is cut off from most nameservers, so it could not go on without the other replica. "
        + ASK_PAIR,
        dashboard="bt-ha",
        panel="Replicas that are cut off",
        meaning="Most nameservers do not hear this replica, or they can connect to the other replica but not to this one. While no majority of them responds to the monitor either, [NameserverDown](NameserverDown.md) fires instead.",
        affected="None yet. If the other replica stops, restarts or fails, so do sends.",
        steps=[
            f"{PAIR}",
            "On the replica's host, `broker-trio doctor --host` checks its address, and `nft list ruleset` shows its firewall. Check security groups too.",
        ],
        remedy="Start the nameservers that are down. Let the replica connect to the nameservers' port, and let them connect to its port. Nothing needs a restart.",
        checked_at="4m",
        fires=[{f"brokertrio_takeover_cut_off{{{BROKER_2}}}": "1x20"}],
        silent={f"brokertrio_takeover_cut_off{{{BROKER_2}}}": "1x6 0x20"},
    ),
)
