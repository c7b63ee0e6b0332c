"""Defines the alerts on a pair: a missing slave, replication lag, failovers and truncated logs.

An *automatic failover action* (`order` in metrics) is something that a pair with automatic failover
does by itself: a failover (`takeover`), or a `degrade`, after which the master acknowledges without
its slave. Each action begins a new epoch.

In a *synchronous* pair a send is acknowledged once both replicas have it.
`brokertrio_copies_wanted` is the configured number of copies, and `brokertrio_copies_min` the
number in force.

Each `AlertRule` becomes a Prometheus rule, a runbook and promtool tests, in which it must fire with
the series `fires` and not with `silent`. Samples are 15 s apart: "0x40 1x20" is 41 of 0 and then 21
of 1, "0+10x20" grows by 10, and `_x40` is 40 missing samples.
"""

from typing import Any

from grafana.src import limits
from grafana.src.alerts.alert import (
    ASK_PAIR,
    BROKER,
    BROKER_2,
    IF_HOST_LOST,
    IF_RECOVER,
    PAIR,
    PLAY,
    AlertRule,
)
from grafana.src.recording import EPOCH_AT_HOST_LOSS
from grafana.src.scrapes import REPORTS_OLD_EVENTS, last_minute, latest, new_within

REPLICA = f'{BROKER},replica="2"'
ACTIONS = "brokertrio_automatic_orders_total"
EPOCHS = "brokertrio_automatic_order_epoch"
EPOCHS_OF_LOST_HOST = f"max_over_time({EPOCH_AT_HOST_LOSS}[11m])"
"""The epochs of a pair's last actions when it lost a host. The ticket HostDown stands for these.

An inhibition would end when the host returns or is replaced, and until then hide later actions.
"""


def counted(counter: str, window: str = "10m") -> str:
    """Return a query: the counter rose within the window, or was above 0 at its first scrape."""
    return f"increase({counter}[{window}]) > 0 or {new_within(counter, window)}"


def each_action(counter: str) -> str:
    """As `counted`, with the label `epoch`, so that a further action is a new alert.

    An action that a host's loss has caused is left out once HostDown fires. Alertmanager waits for
    that before it notifies.
    """
    epochs = f"max_over_time({EPOCHS}[10m]) and ({counted(counter)})"
    by_epoch = 'count_values without () ("epoch", {})'
    return f"{by_epoch.format(epochs)} unless {by_epoch.format(EPOCHS_OF_LOST_HOST)}"


def write_epoch_and_time(alert: str) -> str:
    """Return a template that names an action's epoch and time, to tell it from a later action.

    The time is that of the alert's first evaluation, at which ALERTS_FOR_STATE does not exist yet.
    """
    selector = f"ALERTS_FOR_STATE{{alertname='{alert}',cluster=%q,instance=%q,epoch=%q}}"
    query = f'printf "floor(min({selector}) or vector(time()))" $labels.cluster $labels.instance $labels.epoch'
    return (
        " in epoch {{ $labels.epoch }}"
        f"{{{{ range {query} | query }}}}, first seen at {{{{ .Value | humanizeTimestamp }}}}{{{{ end }}}}"
    )


def action_cases(action: str, cause: str) -> dict[str, Any]:
    """Return the test fields of an alert on an action, with a case for each way to notice it.

    The counter rises, or it first appears at 1. The broker reports the action's epoch with it.
    """
    case = f'{ACTIONS}{{{BROKER_2},order="{action}",cause="{cause}"}}'
    epoch = case.replace(ACTIONS, EPOCHS)
    return {
        "checked_at": "12m",
        "fires": [
            {case: "0x40 1x20", epoch: "0x40 7x20"},
            {case: "stale _x40 1x20", epoch: "stale _x40 7x20"},
        ],
        "silent": {case: "1x60", epoch: "7x60"},
    }


# A switchover and a degrade for a stopped slave are planned work, and a restore is good news.
# A master that renews its epoch record has stayed the master.
WANTED = "brokertrio_copies_wanted"
FAILOVERS = f'{ACTIONS}{{order="takeover"}}'
DEGRADES = f'{ACTIONS}{{order="degrade",cause!="slave_stopped"}}'
FAILED_OVER = counted(FAILOVERS, "20m")
"""A recent failover. It silences the alerts on its consequences, which PairTookOver covers.

Those come later than the failover, so the range is longer than their ten minutes.
"""
DEGRADED_AGAIN = (
    f'max by (cluster, node_id) ({EPOCHS}{{order="degrade",cause!="slave_stopped"}})'
    f' > max by (cluster, node_id) (max_over_time({EPOCHS}{{order="takeover"}}[20m]) > 0) + 2'
)
"""The two epochs after a failover are its own degrade and the return of the slave."""
LAST_ACK = "brokertrio_replication_last_ack_timestamp_seconds"
NO_SLAVE = last_minute('brokertrio_replication_sends_refused_total{reason="no_slave"}')
TIMEOUTS = last_minute('brokertrio_receipts_total{durability="slave_timeout"}')
PEERS_REFUSED = last_minute("brokertrio_replication_refused_total")
READ_TAIL = """
    ```python
    import sys
    from pathlib import Path

    from broker_trio.wire.records.record import BLANK_MAGIC, decode_record

    data = Path(sys.argv[1]).read_bytes()
    at = 0
    while at < len(data):
        if int.from_bytes(data[at + 4 : at + 8], "big") != BLANK_MAGIC:  # not padding
            message = decode_record(data, at)
            name = f"{message.physical_offset}.body"
            Path(name).write_bytes(message.body)
            print(name, message.topic, message.properties)
        at += int.from_bytes(data[at : at + 4], "big")
    ```
"""
"""The script in DivergentTailCut's runbook, indented to stay inside its step."""
SEND_AGAIN = """
    ```sh
    broker-trio message send orders - --tag TAG --key KEY < 4096.body
    ```"""
PAIRS = (
    AlertRule(
        name="BrokerSlaveDown",
        severity="ticket",
        expr='max by (cluster, node_id) (brokertrio_replication_replicas{state="attached"}) < 1',
        wait="2m",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} has no slave",
        description="If the master fails too, the broker is unavailable and may lose messages.",
        dashboard="bt-ha",
        panel="Slaves",
        meaning="No slave is connected to the master, so its failure would stop the broker. A starting slave first recovers its store: see the panel *Time left*.",
        affected='With automatic failover, the master runs degraded by default: it accepts sends and keeps one copy. A synchronous pair that is manual, paused, or set to `alone = "refuse"` refuses sends until the slave is back or you degrade it.',
        steps=[
            PAIR,
            f"Start the slave with `systemctl start broker-trio-broker@INSTANCE` on its host, or with `{PLAY}rejoin -e pair=broker-a`. {IF_HOST_LOST}",
        ],
        remedy="If the pair refuses sends and the slave will be down for long, run `broker-trio degrade broker-a/1 --dry-run`, and then again without `--dry-run`.",
        checked_at="4m",
        fires=[{f'brokertrio_replication_replicas{{{BROKER},state="attached"}}': "0x20"}],
        silent={f'brokertrio_replication_replicas{{{BROKER},state="attached"}}': "0x6 1x20"},
    ),
    AlertRule(
        name="LearnerNotReady",
        severity="ticket",
        expr="max by (cluster, node_id) (brokertrio_learner_ready) == 0",
        wait="10m",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} has no learner that could step in",
        description="Its third replica is away, slow or full. " + ASK_PAIR,
        dashboard="bt-ha",
        panel="Learner",
        meaning="Of three replicas, the one that is not in sync does not respond, has not caught up, has a full or hanging disk, or has just stalled. After a failover, that is the former master.",
        affected="None yet. If another replica fails, the pair runs degraded or refuses sends.",
        steps=[
            PAIR,
            "If the learner is copying the log, let it finish: the panel *Time left* says how long it needs.",
            "If its disk is full, see [DiskRefusing](DiskRefusing.md).",
        ],
        remedy=f"If it is down, repair its host and run `{PLAY}rejoin -e pair=broker-a`. {IF_HOST_LOST}",
        checked_at="12m",
        fires=[{f"brokertrio_learner_ready{{{BROKER}}}": "0x60"}],
        silent={f"brokertrio_learner_ready{{{BROKER}}}": "0x30 1x30"},
    ),
    AlertRule(
        name="SendsRefusedNoSlave",
        severity="page",
        # Without the second part, the two short gaps of a rolling restart would add up to a minute.
        expr=f'sum by (cluster, node_id) {NO_SLAVE} > 0 unless on (cluster, node_id) brokertrio_replication_replicas{{state="in_sync"}} > 0',
        wait="1m",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} refuses sends because no slave is in sync",
        description="It refuses {{ $value | humanize }} sends per second without storing them. "
        + ASK_PAIR,
        dashboard="bt-ha",
        panel="Waiting and refused sends",
        meaning="A synchronous pair needs two copies of each message, and only the master is available. Automatic failover would continue with one copy (degrade), so if it is on, something prevents that.",
        affected="Topics that exist only on this broker take no sends.",
        steps=[
            PAIR,
            f"If the slave is coming back, the status shows the time left. Wait only if that is short: the master accepts no sends until the slave is in sync. `{PLAY}rejoin -e pair=broker-a` starts a stopped slave.",
            f"Otherwise act on the verdict. {IF_RECOVER}",
        ],
        remedy="If it says `degrade` and you cannot wait, `broker-trio degrade broker-a/1 --dry-run` explains the risk of running with one copy. Run it again without `--dry-run` to accept sends.",
        if_that_fails="Drain the broker, as [PutsRefused](PutsRefused.md) describes.",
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
        summary="Sends to {{ $labels.node_id }} in {{ $labels.cluster }} time out waiting for the slave",
        description="{{ $value | humanize }} sends per second fail, because the slave is late. "
        + ASK_PAIR,
        dashboard="bt-broker",
        panel="Sends by durability",
        meaning="The slave is connected, but does not acknowledge messages in time, so sends get an error that begins with FLUSH_SLAVE_TIMEOUT.",
        affected="Producers wait for the full timeout, and then fail or retry. A retry at another broker creates a duplicate.",
        steps=[PAIR, "Check the slave's disk with the panel *Flush latency*."],
        remedy="If the slave stays slow, stop it and degrade the pair to one copy, as [BrokerSlaveDown](BrokerSlaveDown.md) describes.",
        checked_at="3m",
        fires=[{f'brokertrio_receipts_total{{{BROKER},durability="slave_timeout"}}': "0+10x20"}],
        silent={f'brokertrio_receipts_total{{{BROKER},durability="replicated_disk"}}': "0+10x20"},
    ),
    AlertRule(
        name="ReplicationLag",
        severity="ticket",
        expr=f"brokertrio_replication_lag_bytes > {limits.REPLICATION_LAG_BYTES} and deriv(brokertrio_replication_lag_bytes[5m]) >= 0",
        wait="2m",
        summary="Replica {{ $slave }} is falling behind",
        description="It is {{ $value | humanize1024 }}B behind the master and is not catching up.",
        dashboard="bt-ha",
        panel="Replication lag",
        meaning="The slave is over 64 MiB behind, and replicates no faster than the master writes.",
        affected="None yet. Promoting the slave now would lose the messages that it lacks.",
        steps=[
            PAIR,
            "Check whether the panel *Replication throughput* is at the limit of the network or of `catch_up_bytes_per_s`.",
            "Check the slave's disk with the panel *Flush latency*.",
        ],
        remedy="Raise `catch_up_bytes_per_s` if that is the limit. Otherwise stop other work on the slave's disk or network, or move it to a faster host.",
        checked_at="6m",
        fires=[{f"brokertrio_replication_lag_bytes{{{REPLICA}}}": "70000000+1000x60"}],
        silent={f"brokertrio_replication_lag_bytes{{{REPLICA}}}": "90000000-100000x60"},
    ),
    AlertRule(
        name="ReplicationStalled",
        severity="ticket",
        # The age at the scrape: by `time()` a healthy slave's would grow until the next one.
        expr=f"brokertrio_replication_lag_bytes > 0 and on (cluster, instance, replica) timestamp({LAST_ACK}) - {LAST_ACK} > {limits.ACK_AGE_S}",
        wait="30s",
        summary="Replica {{ $slave }} is connected but makes no progress",
        description="It is {{ $value | humanize1024 }}B behind the master and acknowledges nothing new.",
        dashboard="bt-ha",
        panel="Time since slave progress",
        meaning="The slave sends heartbeats but has written nothing for 30 s, usually because its disk hangs. A slave that sends no heartbeats is disconnected after ten seconds and raises [BrokerSlaveDown](BrokerSlaveDown.md) instead.",
        affected="New messages have only one copy. In a synchronous pair that does not run degraded, sends fail and another alert pages.",
        steps=[
            PAIR,
            "On the slave's host, check the kernel's log with `dmesg -T | tail`, and the number of blocked processes (`b`) with `vmstat 1`.",
            "If the disk hangs, stop the slave with `systemctl stop broker-trio-broker@INSTANCE`. If the pair refuses sends, allow one copy: run `broker-trio degrade broker-a/1 --dry-run`, and then again without `--dry-run`.",
        ],
        remedy="Start the slave when its disk works again.",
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
        summary="The replicas of {{ $labels.node_id }} cannot connect to each other ({{ $labels.reason }})",
        description="{{ $server }} counted {{ $value | humanize }} refused replication connections in one minute.",
        examples={"reason": "key"},
        dashboard="bt-ha",
        panel="Refused replication connections",
        meaning="The reason `key` means that the replicas' key files differ; `cluster` and `version` mean a wrong peer; `epoch` and `record` mean that a replica must first rejoin as the slave, and `log` that the logs disagree.",
        affected="The pair has only one copy of new messages.",
        steps=[
            PAIR,
            "For the reason `key`, put the same key file on both hosts and restart the slave.",
            "Otherwise the log event `replication.refused` names the peer and the cause. If it asks for an empty data directory, rebuild the slave as [StoreRepaired](StoreRepaired.md) describes.",
        ],
        remedy=f"For a wrong peer, correct the inventory and run the playbook `broker_trio.cluster.site`. For `epoch`, `record` and `log`, run `{PLAY}rejoin -e pair=broker-a`.",
        checked_at="5m",
        fires=[{f'brokertrio_replication_refused_total{{{BROKER},reason="key"}}': "0+1x40"}],
        silent={f'brokertrio_replication_refused_total{{{BROKER},reason="key"}}': "3x40"},
    ),
    AlertRule(
        name="PairDegraded",
        severity="ticket",
        expr="brokertrio_copies_min < brokertrio_copies_wanted",
        wait="30m",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} is running degraded",
        description="It acknowledges sends with one copy.",
        dashboard="bt-ha",
        panel="Copies required",
        meaning="The pair is configured as synchronous, but the master acknowledges sends without its slave. An operator or automatic failover degraded it, or a change to `sync` is not in effect yet.",
        affected="None yet. If the master's host fails, acknowledged messages can be lost.",
        steps=[
            PAIR,
            "If the slave is copying the log, let it finish: that status and the panel *Time left* say how long it needs.",
            f"If the slave is down, start it with `{PLAY}rejoin -e pair=broker-a`. {IF_HOST_LOST}",
            "If the verdict is `apply` (the changed mode is not in effect), the pair waits for its slave and most nameservers.",
        ],
        remedy="If the slave has caught up but the alert stays, require two copies: run `broker-trio undegrade broker-a/1 --dry-run`, and then again without `--dry-run`.",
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
        expr=f"({counted('brokertrio_replication_cut_bytes_total')}) unless on (cluster, node_id) ({latest(WANTED)} > 1 and on (cluster, node_id) ({FAILED_OVER}))",
        summary="Replica {{ $broker }} truncated messages that the master does not have",
        description="It saved {{ $value | humanize1024 }}B to a file before it truncated its commit log.",
        dashboard="bt-ha",
        panel="Role changes and reconnects",
        meaning="A replica, usually the former master, rejoined as the slave with messages that the new master never received. The rule ignores this for 20 minutes after an automatic failover of a synchronous pair, which loses no acknowledged message.",
        affected="Acknowledged messages may be lost if the pair is asynchronous or was degraded (acknowledging without its slave). Otherwise no producer received SEND_OK for them, and you need not send them again.",
        steps=[
            PAIR,
            "On that replica's host, find the files `divergent/BEGIN-END.log` in its data directory, by default below `/var/lib/broker-trio`. Each is the truncated part of the commit log between these two offsets, in RocketMQ's binary format.",
            "No command prints these files, so save this script as `tail.py` in an empty directory. Run it there as root, with `/opt/broker-trio/current/bin/python tail.py FILE` or any Python that has broker-trio. It writes each body to a file, and prints that file's name, the topic and the properties, such as `TAGS` and `KEYS`.\n"
            + READ_TAIL,
            "Choose the messages that you need. A delayed or transactional message has a system topic, and its own topic in the property `REAL_TOPIC`. Leave out transactions that were not committed, retries, and other records of system topics.",
        ],
        remedy="Have the producers send them again, or send each with the command below, with its own topic, tag and key; `--property` adds other properties. It gets a new message id, and is a duplicate if its producer has retried. The files of `divergent/` stay until you delete them.\n"
        + SEND_AGAIN,
        history=REPORTS_OLD_EVENTS,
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
        expr=each_action(FAILOVERS),
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} failed over automatically ({{ $labels.cause }})",
        description="{{ $server }} became the master" + write_epoch_and_time("PairTookOver") + ".",
        examples={"cause": "master_dead"},
        dashboard="bt-ha",
        panel="Automatic failover actions",
        meaning="The slave promoted itself within the last ten minutes. The causes are: the master's process was gone (`master_dead`), its host did not respond (`master_silent`), its disk hung (`master_disk`), it was not allowed to write (`master_idle`), or most nameservers could not connect to it (`master_unreachable`) or did not hear it (`master_unheard`). If the old master's host is down, [HostDown](HostDown.md) notifies instead.",
        affected="Producers waited a few seconds, and a send that got no response may be stored twice. A synchronous pair lost no acknowledged message; an asynchronous one lost what its slave lacked. Until the old master or a learner is in sync, the pair has one copy and survives no further failure.",
        steps=[
            f"{PAIR} With `ok`, the pair is healthy, and the roles can stay.",
            "Find out why the old master failed with `broker-trio doctor --host` on its host.",
        ],
        remedy=f"If the old master is still down, repair its host and run `{PLAY}rejoin -e pair=broker-a`. {IF_HOST_LOST}",
        history=REPORTS_OLD_EVENTS,
        **action_cases("takeover", "master_dead"),
    ),
    AlertRule(
        name="PairWentOnAlone",
        severity="ticket",
        expr=f"({each_action(DEGRADES)}) unless on (cluster, node_id) (({FAILED_OVER}) unless on (cluster, node_id) {DEGRADED_AGAIN})",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} degraded to one copy automatically ({{ $labels.cause }})",
        description="{{ $server }} began to acknowledge sends alone"
        + write_epoch_and_time("PairWentOnAlone")
        + ".",
        examples={"cause": "slave_gone"},
        dashboard="bt-ha",
        panel="Automatic failover actions",
        meaning="Within the last ten minutes, the master continued without its slave, which was down (`slave_gone`) or had stopped replicating (`slave_stalled`). The alert ignores a clean stop, and the degrade that is part of a failover. If the slave's host is down, [HostDown](HostDown.md) notifies instead.",
        affected="Sends waited for up to two seconds. Until the slave is in sync again, new messages have one copy and automatic failover is not possible.",
        steps=[
            f"{PAIR} With `ok`, the pair is healthy again.",
            "For `slave_stalled`, check the slave's disk with `broker-trio doctor --host` on its host.",
        ],
        remedy=f"If the slave is still down, start it with `{PLAY}rejoin -e pair=broker-a`. {IF_HOST_LOST}",
        history=REPORTS_OLD_EVENTS,
        **action_cases("degrade", "slave_gone"),
    ),
    AlertRule(
        name="FloatingAddressMissing",
        severity="ticket",
        expr="brokertrio_floating_address_held == 0 and on (cluster, node_id, instance) brokertrio_master == 1",
        wait="5m",
        summary="The master of pair {{ $labels.node_id }} in {{ $labels.cluster }} lacks its floating IP address",
        description="{{ $server }} is the master, but that host does not have the address.",
        dashboard="bt-ha",
        panel="Floating IP address",
        meaning="The floating IP address moves to the host of the pair's master. The unit `broker-trio-address@` that holds it there is not running, or cannot take it. Meanwhile the nameservers give clients the master's own address.",
        affected="Clients that still use the floating address fail until they next ask a nameserver for routes, which Java clients do every 30 s. While the alert lasts, they also take up to 30 s to notice a failover.",
        steps=[
            PAIR,
            "On the master's host, `journalctl -u broker-trio-address@INSTANCE` shows the reason.",
            "If the unit is not running, start it with `systemctl start broker-trio-address@INSTANCE`.",
            "If the journal says that another machine holds the address, remove the address from that machine.",
        ],
        remedy="If that machine must keep the address, or the address is in no network of this host, choose a free IPv4 address in the layer-2 network of both hosts. Set it as `broker_address` of both replicas in the inventory, and run the playbook `broker_trio.cluster.site`, which does a rolling restart.",
        checked_at="8m",
        fires=[
            {
                f"brokertrio_floating_address_held{{{BROKER}}}": "1x4 0x40",
                f"brokertrio_master{{{BROKER}}}": "1x45",
            }
        ],
        silent={
            f"brokertrio_floating_address_held{{{BROKER}}}": "0x45",
            f"brokertrio_master{{{BROKER}}}": "0x45",
            f"brokertrio_floating_address_held{{{BROKER_2}}}": "1x28 0x3 1x13",
            f"brokertrio_master{{{BROKER_2}}}": "1x45",
        },
    ),
    AlertRule(
        name="TakeoverOff",
        severity="ticket",
        expr="min by (cluster, node_id) (brokertrio_takeover_armed) == 0",
        wait="1h",
        summary="Pair {{ $labels.node_id }} in {{ $labels.cluster }} cannot fail over automatically",
        description="Automatic failover is configured, but inactive.",
        dashboard="bt-ha",
        panel="Automatic failover",
        meaning="An operator has paused failover or barred (fenced) a replica, or only one replica has it enabled.",
        affected="None yet. After the next failure, sends fail until an operator intervenes.",
        steps=[
            PAIR,
            "If the pause is no longer needed, end it with `broker-trio pair resume broker-a`.",
        ],
        remedy="If one replica lacks the setting, finish the change to the inventory.",
        checked_at="65m",
        fires=[{f"brokertrio_takeover_armed{{{BROKER}}}": "0x270"}],
        silent={f"brokertrio_takeover_armed{{{BROKER}}}": "1x60 0x210"},
    ),
)
