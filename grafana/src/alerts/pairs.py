"""Alerts on a pair: a missing slave, replication lag, refused peers, a log that was cut."""

from typing import Any

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, BROKER_2, PAIR, PLAY, AlertRule
from grafana.src.scrapes import last_minute

REPLICA = f'{BROKER},replica="2"'
ORDERS = "brokertrio_automatic_orders_total"


def ordered(orders: str, cause: str) -> dict[str, Any]:
    """The rule and its cases for automatic orders, also those given before the first scrape."""
    series = f'{ORDERS}{{order=~"{orders}"}}'
    case = f'{ORDERS}{{{BROKER_2},order="{orders.partition("|")[0]}",cause="{cause}"}}'
    return {
        "expr": f"increase({series}[10m]) > 0 or ({series} > 0 unless {series} offset 10m)",
        "checked_at": "12m",
        "fires": [{case: "0x40 1x20"}, {case: "stale _x40 1x20"}],
        "silent": {case: "1x60"},
    }


LAST_ACK = "brokertrio_replication_last_ack_timestamp_seconds"
NO_SLAVE = last_minute('brokertrio_replication_sends_refused_total{reason="no_slave"}')
TIMEOUTS = last_minute('brokertrio_receipts_total{durability=~"slave_timeout|slave_not_available"}')
PEERS_REFUSED = last_minute("brokertrio_replication_refused_total")
PAIRS = (
    AlertRule(
        name="BrokerSlaveDown",
        severity="ticket",
        expr='max by (cluster, node_id) (brokertrio_replication_replicas{state="attached"}) < 1',
        wait="2m",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} has no slave",
        description="No slave is attached: one more fault stops it, or loses what only the master has.",
        dashboard="bt-ha",
        meaning="The master has no slave attached.",
        affected="A synchronous pair refuses sends until the slave is back, or an operator degrades it.",
        steps=[
            PAIR,
            f"Start the slave: `systemctl start broker-trio-broker@INSTANCE`; or `{PLAY}rejoin.yml -e pair=broker-a`, which waits until it counts.",
            "It will be away for long: `broker-trio degrade broker-a/1 --dry-run`, then without; later `broker-trio restore broker-a/1 --dry-run`.",
        ],
        checked_at="4m",
        fires=[{f'brokertrio_replication_replicas{{{BROKER},state="attached"}}': "0x20"}],
        silent={f'brokertrio_replication_replicas{{{BROKER},state="attached"}}': "0x6 1x20"},
    ),
    AlertRule(
        name="SendsRefusedNoSlave",
        severity="page",
        expr=f"sum by (cluster, node_id) {NO_SLAVE} > 0",
        wait="1m",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} refuses sends: no slave in sync",
        description="{{ $value | humanize }} sends a second are refused before they are stored.",
        dashboard="bt-ha",
        meaning="The pair promises two copies and has one: it refuses rather than promise less.",
        affected="Producers of topics that live on this broker name only.",
        steps=[
            PAIR,
            f"Slave back soon: wait, sends are accepted as soon as it is level. `{PLAY}rejoin.yml -e pair=broker-a` starts one that stands still.",
            "Slave gone: `broker-trio degrade broker-a/1 --dry-run` says what that means; without `--dry-run` the master goes on alone with one copy.",
        ],
        if_that_fails="Drain it, so that producers go elsewhere: `broker-trio cluster drain broker-a`, later `broker-trio cluster undrain broker-a`.",
        checked_at="3m",
        fires=[
            {f'brokertrio_replication_sends_refused_total{{{BROKER},reason="no_slave"}}': "0+10x20"}
        ],
        silent={f'brokertrio_replication_sends_refused_total{{{BROKER},reason="role"}}': "0+10x20"},
    ),
    AlertRule(
        name="SyncReplicationTimeouts",
        severity="page",
        expr=f"sum by (cluster, node_id) {TIMEOUTS} > 0",
        wait="1m",
        summary="Sends to {{ $labels.node_id }} of {{ $labels.cluster }} wait in vain for the slave",
        description="{{ $value | humanize }} sends a second are answered FLUSH_SLAVE_TIMEOUT or SLAVE_NOT_AVAILABLE.",
        dashboard="bt-ha",
        meaning="The slave is attached and does not acknowledge in time.",
        affected="Producers wait for the whole timeout, and may send twice.",
        steps=[
            PAIR,
            "The slave's disk: *Time of a flush* of that instance.",
            "A slow slave may be worse than none: stop it, and degrade the pair.",
        ],
        checked_at="3m",
        fires=[{f'brokertrio_receipts_total{{{BROKER},durability="slave_timeout"}}': "0+10x20"}],
        silent={f'brokertrio_receipts_total{{{BROKER},durability="replicated_disk"}}': "0+10x20"},
    ),
    AlertRule(
        name="ReplicationLag",
        severity="ticket",
        expr=f"brokertrio_replication_lag_bytes > {limits.REPLICATION_LAG_BYTES} and deriv(brokertrio_replication_lag_bytes[5m]) >= 0",
        wait="2m",
        summary="Replica {{ $labels.replica }} of {{ $labels.node_id }} falls behind",
        description="It lacks {{ $value | humanize1024 }}B, and that does not shrink.",
        dashboard="bt-ha",
        meaning="The slave takes less than the master stores.",
        affected="Nobody yet. Promoting it now would lose that much.",
        steps=[
            PAIR,
            "*Shipped* at the limit of the network, or of `catch_up_bytes_per_s`?",
            "The slave's disk: *Time of a flush* of that instance.",
        ],
        checked_at="6m",
        fires=[{f"brokertrio_replication_lag_bytes{{{REPLICA}}}": "70000000+1000x60"}],
        silent={f"brokertrio_replication_lag_bytes{{{REPLICA}}}": "90000000-100000x60"},
    ),
    AlertRule(
        name="ReplicationStalled",
        severity="page",
        # The age at the scrape: by `time()` a healthy slave's would grow until the next one.
        expr=f"brokertrio_replication_lag_bytes > 0 and on (cluster, instance, replica) timestamp({LAST_ACK}) - {LAST_ACK} > {limits.ACK_AGE_S}",
        wait="30s",
        summary="Replica {{ $labels.replica }} of {{ $labels.node_id }} is attached and does not move",
        description="It lacks {{ $value | humanize1024 }}B, and for 30 s its acks have not moved.",
        dashboard="bt-ha",
        meaning="The slave says that it lives, and its disk takes nothing: it holds no more than half a minute ago. One that says nothing is detached after ten seconds, which `BrokerSlaveDown` tells.",
        affected="A synchronous pair: every send waits in vain. An asynchronous one: nobody yet, and there is one copy.",
        steps=[
            PAIR,
            "The slave's disk: the kernel's log on its host (`dmesg -T | tail`), and `vmstat 1`: how many wait for it (`b`).",
            "A disk that hangs: stop that slave (`systemctl stop broker-trio-broker@INSTANCE`), then `broker-trio degrade broker-a/1 --dry-run` says what one copy means; without `--dry-run` the master goes on alone.",
            "The disk works again: start it, it goes on where it was.",
        ],
        checked_at="3m",
        fires=[
            {
                f"brokertrio_replication_lag_bytes{{{REPLICA}}}": "500x60",
                f"brokertrio_replication_last_ack_timestamp_seconds{{{REPLICA}}}": "0x60",
            }
        ],
        silent={
            f"brokertrio_replication_lag_bytes{{{REPLICA}}}": "500x60",
            f"brokertrio_replication_last_ack_timestamp_seconds{{{REPLICA}}}": "0+15x60",
        },
    ),
    AlertRule(
        name="ReplicationPeerRefused",
        severity="ticket",
        expr=f"60 * sum by (cluster, node_id, instance, reason) {PEERS_REFUSED} > 0",
        wait="2m",
        summary="Replicas of {{ $labels.node_id }} refuse each other: {{ $labels.reason }}",
        description="{{ $labels.instance }} refused, or was refused, {{ $value | humanize }} times in a minute.",
        dashboard="bt-ha",
        meaning="`key`: the key files differ. `cluster`, `version`: a wrong peer. `epoch`, `record`, `log`: a replica that must follow first.",
        affected="The pair has one copy while it lasts.",
        steps=[
            PAIR,
            "`key`: put the same key file on both hosts and restart the slave.",
            "The log line `replication.refused` names the peer and the reason.",
        ],
        checked_at="5m",
        fires=[{f'brokertrio_replication_refused_total{{{BROKER},reason="key"}}': "0+1x40"}],
        silent={f'brokertrio_replication_refused_total{{{BROKER},reason="key"}}': "3x40"},
    ),
    AlertRule(
        name="PairDegraded",
        severity="ticket",
        expr="brokertrio_copies_min < brokertrio_copies_wanted",
        wait="30m",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} acknowledges with one copy",
        description="It was degraded, and not restored for 30 minutes.",
        dashboard="bt-ha",
        meaning="The master acknowledges alone, by an order of an operator or its own, while the configuration wants two copies (mode sync).",
        affected="Nobody yet. The next fault of this host loses acknowledged messages.",
        steps=[
            PAIR,
            f"Start the slave (`{PLAY}rejoin.yml -e pair=broker-a`); it is restored by itself once it is level. By hand: `broker-trio restore broker-a/1 --dry-run`, then without `--dry-run`.",
        ],
        checked_at="40m",
        fires=[
            {
                f"brokertrio_copies_min{{{BROKER}}}": "1x200",
                f"brokertrio_copies_wanted{{{BROKER}}}": "2x200",
            }
        ],
        silent={
            f"brokertrio_copies_min{{{BROKER}}}": "1x200",
            f"brokertrio_copies_wanted{{{BROKER}}}": "1x200",
        },
    ),
    AlertRule(
        name="DivergentTailCut",
        severity="ticket",
        expr="increase(brokertrio_replication_cut_bytes_total[10m]) > 0 or (brokertrio_replication_cut_bytes_total > 0 unless brokertrio_replication_cut_bytes_total offset 10m)",
        summary="Replica {{ $labels.instance }} of {{ $labels.node_id }} cut messages that only it had",
        description="{{ $value | humanize1024 }}B were saved in a side file before the cut.",
        dashboard="bt-ha",
        meaning="A replica came back with a tail that the new master does not have. In a synchronous pair nobody was told SEND_OK for it.",
        affected="Perhaps producers that took a timeout for success; in an asynchronous pair acknowledged messages.",
        steps=[
            PAIR,
            "The folder `divergent/` of that store holds the tail: look what it is, and send again what is missing.",
        ],
        checked_at="12m",
        fires=[
            {f"brokertrio_replication_cut_bytes_total{{{BROKER_2}}}": "0x40 900x20"},
            {f"brokertrio_replication_cut_bytes_total{{{BROKER_2}}}": "stale _x40 900x20"},
        ],
        silent={f"brokertrio_replication_cut_bytes_total{{{BROKER_2}}}": "900x60"},
    ),
    AlertRule(
        name="PairTookOver",
        severity="ticket",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} ordered itself a {{ $labels.order }}",
        description="{{ $labels.instance }} is the master. Cause: {{ $labels.cause }}.",
        dashboard="bt-ha",
        meaning="A replica made itself the master, or renewed its record after an interrupted order. The label cause says why: the other one's process was gone (master_dead), its host was silent (master_silent), its disk hung (master_disk), it had no lease (master_idle), or it was stopped and handed over (master_stops).",
        affected="Producers waited for some seconds, and a send without an answer may be stored twice. A synchronous pair lost no acknowledged message; an asynchronous one lost what its slave lacked. Until both copies count again, the pair does not survive another fault.",
        steps=[
            f"{PAIR} If it ends with ok, the pair needs nothing, and the roles may stay as they are.",
            f"The old master is still away: repair its host, then `{PLAY}rejoin.yml -e pair=broker-a`.",
            "Unless it was stopped on purpose, find out why it failed: `broker-trio doctor --host` on its host.",
        ],
        **ordered("takeover|handover|renew", "master_dead"),
    ),
    AlertRule(
        name="PairWentOnAlone",
        severity="ticket",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} ordered itself a {{ $labels.order }}",
        description="{{ $labels.instance }} acknowledged with one copy from a degrade until a restore. Cause: {{ $labels.cause }}.",
        dashboard="bt-ha",
        meaning="A send waited for a slave that was gone (slave_gone), had been stopped (slave_stopped) or copied nothing (slave_stalled), so the master went on with one copy. A second ticket with the cause slave_in_sync says that both copies count again.",
        affected="Sends waited for up to two seconds. Messages acknowledged since then were on the master's host alone until the slave had caught up, and the slave could not have taken over.",
        steps=[
            f"{PAIR} If it ends with ok, nothing is left to do.",
            f"The slave is still away: `{PLAY}rejoin.yml -e pair=broker-a` starts it, and its copy counts again by itself.",
            "For slave_stalled, look at the slave's disk: `broker-trio doctor --host` on its host.",
        ],
        **ordered("degrade|restore", "slave_gone"),
    ),
    AlertRule(
        name="TakeoverOff",
        severity="ticket",
        expr="min by (cluster, node_id) (brokertrio_takeover_armed) == 0",
        wait="1h",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} would not take over by itself",
        description="Automatic takeover is configured, and has been out of force for an hour.",
        dashboard="bt-ha",
        meaning="The pair is paused, a replica is fenced, or only one of the two runs with automatic takeover.",
        affected="Nobody yet. After the next fault, sends fail until a person gives an order.",
        steps=[
            PAIR,
            "A pause that is no longer needed: `broker-trio pair resume broker-a`.",
            "One replica is manual or of an older release: finish the upgrade or the change of the inventory.",
        ],
        checked_at="65m",
        fires=[{f"brokertrio_takeover_armed{{{BROKER}}}": "0x270"}],
        silent={f"brokertrio_takeover_armed{{{BROKER}}}": "1x60 0x210"},
    ),
)
