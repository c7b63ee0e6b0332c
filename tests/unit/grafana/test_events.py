"""Checks which alerts a whole event raises, with all rules loaded and their real waits.

Series have a value every 15 s, for 25 minutes. Each event begins at its fifth value.
"""

import json
import subprocess
from pathlib import Path

import pytest

from grafana.src.alerts import ALERTS, BY_GROUP
from grafana.src.alerts.alert import BROKER, BROKER_2, NAMESERVER, NAMESERVER_2, RuleCase
from grafana.src.alerts.brokers import MESSAGES_IN
from grafana.src.alerts.disks import store_case
from grafana.src.alerts.groups import DEAD, GROUP
from grafana.src.alerts.monitoring import HOST
from grafana.src.alerts.names import with_names
from grafana.src.promtool import ExpectedSamples, case
from tests.interop.monitored import binary
from tests.unit.grafana.missed_scrapes import assert_undisturbed
from tests.unit.grafana.rule_cases import assert_passes, sends

pytestmark = pytest.mark.slow
ALWAYS, ENDS, FALLS, RISES = "1x100", "1x3 stale", "1x3 0x96", "0x3 1x96"
HEARTBEAT = (
    "brokertrio_ns_broker_last_heartbeat_timestamp_seconds"
    f'{{{NAMESERVER},broker_name="a",broker_id="0"}}'
)
DRAINED = f'brokertrio_ns_write_wiped{{{NAMESERVER},broker_name="a"}}'
FIRED = 'last_over_time(ALERTS{alertstate="firing",alertname!="Watchdog"}[1h])'


def master(labels: str, values: str, up: str = ALWAYS) -> RuleCase:
    return {
        f"up{{{labels}}}": up,
        f"brokertrio_ready{{{labels}}}": values,
        f'brokertrio_broker_info{{{labels},role="master"}}': values,
        f"brokertrio_may_write{{{labels}}}": values,
    }


def slave(connected: str) -> RuleCase:
    return {
        f"up{{{BROKER_2}}}": ALWAYS,
        f"brokertrio_ready{{{BROKER_2}}}": ALWAYS,
        f'brokertrio_broker_info{{{BROKER_2},role="slave"}}': ALWAYS,
        f"brokertrio_may_write{{{BROKER_2}}}": "0x100",
        f"brokertrio_replication_source_connected{{{BROKER_2}}}": connected,
    }


def order(name: str, cause: str, values: str = RISES) -> RuleCase:
    return {
        f'brokertrio_automatic_orders_total{{{BROKER_2},order="{name}",cause="{cause}"}}': values
    }


def epochs(name: str, cause: str, values: str) -> RuleCase:
    labels = f'{BROKER_2},order="{name}",cause="{cause}"'
    return {f"brokertrio_automatic_order_epoch{{{labels}}}": values}


def failover(copies: int) -> RuleCase:
    """The master is killed. The slave takes over, and the old master returns with a tail."""
    return {
        **order("takeover", "master_dead"),
        **order("degrade", "slave_gone", "0x4 1x95"),
        **order("restore", "slave_in_sync", "0x7 1x92"),
        **epochs("takeover", "master_dead", "0x3 2x96"),
        **epochs("degrade", "slave_gone", "0x4 3x95"),
        f"brokertrio_replication_cut_bytes_total{{{BROKER}}}": "0x5 900x94",
        f"brokertrio_copies_wanted{{{BROKER_2}}}": f"{copies}x100",
    }


TWO_GAPS = "0x3 300x2 600x94"
"""The replicas restart 45 s apart, and each time a synchronous manual pair refuses sends."""
LOST = master(BROKER, ENDS, up=FALLS)
SENDS_END = {**master(BROKER, ALWAYS), MESSAGES_IN: "0+15x64 960x35"}
EVENTS: dict[str, tuple[RuleCase, set[str]]] = {
    "decommission": ({**master(BROKER, ENDS, up="1x3 0x2 stale"), DRAINED: "_x2 1x1 stale"}, set()),
    "switchover between two scrapes a minute apart": (
        {
            **master(BROKER, "1x7 stale"),
            **master(BROKER_2, "_x4 1x96"),
            f"brokertrio_ns_route_fingerprint{{{NAMESERVER}}}": "5x3 6x96",
            f"brokertrio_ns_route_fingerprint{{{NAMESERVER_2}}}": "5x7 6x92",
        },
        set(),
    ),
    "rolling restart of a manual pair": (
        {
            **master(BROKER, ALWAYS),
            **sends("success", "0+1500x100"),
            **sends("service_not_available", TWO_GAPS),
            f'brokertrio_replication_sends_refused_total{{{BROKER},reason="no_slave"}}': TWO_GAPS,
            f'brokertrio_receipts_total{{{BROKER},durability="slave_not_available"}}': TWO_GAPS,
            f'brokertrio_replication_replicas{{{BROKER},state="in_sync"}}': "1x3 0 1x1 0 1x92",
        },
        set(),
    ),
    "rolling restart of an automatic pair": (
        order("handover", "master_stops")
        | order("degrade", "slave_stopped")
        | epochs("degrade", "slave_stopped", "0x3 2x96")
        | order("restore", "slave_in_sync"),
        set(),
    ),
    "restart of one of two nameservers": (
        {f"up{{{NAMESERVER}}}": "1x3 0x2 1x93", f"up{{{NAMESERVER_2}}}": ALWAYS},
        set(),
    ),
    "slave of an Apache master": (slave(ALWAYS), set()),
    "busy master with a slave": (LOST | slave(ALWAYS), {"TargetMissing"}),
    "busy master without a slave": ({**LOST, HEARTBEAT: "0+15x100"}, {"TargetMissing"}),
    "dead master with a slave": (
        {**LOST, **slave(FALLS), HEARTBEAT: "0+15x100"},
        {"BrokerMasterDown", "TargetMissing"},
    ),
    "dead master without a slave": (
        {**LOST, HEARTBEAT: "0+15x3 45x96"},
        {"BrokerMasterDown", "TargetMissing"},
    ),
    "dead master that was drained earlier": (
        {**master(BROKER, "1x20 stale", up="1x20 0x79"), DRAINED: ENDS},
        {"BrokerMasterDown", "TargetMissing"},
    ),
    "monitor that stores no more samples": (
        {
            **master(BROKER, "1x8", up="1x8"),
            HEARTBEAT: "0+15x8",
            f"brokertrio_firewall_seen_timestamp_seconds{{{HOST}}}": "0+15x8",
        },
        {"SamplesNotStored"},
    ),
    "master that outbids its slave's lost proposal": (order("renew", "unfinished_order"), set()),
    "failover of a synchronous pair": (failover(copies=2), {"PairTookOver"}),
    "failover of an asynchronous pair": (failover(copies=1), {"PairTookOver", "DivergentTailCut"}),
    "slave that is lost again soon after a failover": (
        failover(copies=2)
        | order("degrade", "slave_gone", "0x4 1x11 2x83")
        | epochs("degrade", "slave_gone", "0x4 3x11 5x83"),
        {"PairTookOver", "PairWentOnAlone"},
    ),
    "slave whose restart takes 75 s": (
        {
            **master(BROKER, ALWAYS),
            f"up{{{HOST}}}": ALWAYS,
            f'up{{{BROKER_2},host="h"}}': "1x19 0x4 1x75",
            f"process_start_time_seconds{{{BROKER_2}}}": "0x19 stale _x4 365x75",
        },
        set(),
    ),
    "blocked applications": (SENDS_END, {"SendsStopped"}),
    "drain under load": ({**SENDS_END, DRAINED: "_x64 1x35"}, set()),
    "switchover under load": (
        {**SENDS_END, MESSAGES_IN.replace(BROKER, BROKER_2): "_x64 0+15x36"},
        set(),
    ),
    "dead slave of an automatic pair": (
        order("degrade", "slave_gone")
        | epochs("degrade", "slave_gone", "0x3 2x96")
        | order("restore", "slave_in_sync", "0x7 1x92"),
        {"PairWentOnAlone"},
    ),
}


@pytest.mark.parametrize("event", EVENTS)
def test_event_raises_exactly_its_alerts(event: str, tmp_path: Path) -> None:
    series, names = EVENTS[event]
    if "SamplesNotStored" not in names:
        series = {'up{job="monitors"}': ALWAYS, **series}
    expected = {f'{{alertname="{name}"}}': 1.0 for name in names}
    fired = ExpectedSamples(f"count by (alertname) ({FIRED})", "25m", expected)
    assert_passes(tmp_path, [case(event, series.items(), [fired])], *BY_GROUP)


@pytest.mark.parametrize("event", EVENTS)
def test_a_missed_scrape_changes_no_alert_of_an_event(event: str, tmp_path: Path) -> None:
    """Here alerts are silent because of another server's series, which the miss takes away."""
    silenced = [alert.name for alert in ALERTS if " unless " in alert.expr]
    assert_undisturbed(tmp_path, [EVENTS[event][0]], silenced, goes_on=False)


def test_host_down_names_the_pairs_that_lost_a_replica(tmp_path: Path) -> None:
    """It inhibits the pairs' alerts by that label. On h3 only the node exporter has stopped."""
    series = {f'up{{cluster="c",job="node",host="h{n}",instance="h{n}"}}': FALLS for n in (1, 2, 3)}
    for pair, host, up in (("a", "h1", FALLS), ("b", "h1", FALLS), ("c", "h3", ALWAYS)):
        series[f'up{{cluster="c",node_type="broker",node_id="{pair}",host="{host}"}}'] = up
    alerts = ['"h1",node_id="a"', '"h1",node_id="b"', '"h2"', '"h3"']
    fired = ExpectedSamples(
        'count by (instance, node_id) (ALERTS{alertname="HostDown",alertstate="firing"})',
        "2m",
        {f"{{instance={labels}}}": 1.0 for labels in alerts},
    )
    assert_passes(tmp_path, [case("dead hosts", series.items(), [fired])], *BY_GROUP)


def test_after_a_gap_in_the_samples_only_what_happened_in_it_is_new(tmp_path: Path) -> None:
    unchanged = "1x100 _x100 1x20"
    series = {
        f"up{{{NAMESERVER}}}": unchanged,
        f"{DEAD}{{{GROUP}}}": unchanged,
        f"brokertrio_replication_cut_bytes_total{{{BROKER}}}": unchanged,
        **order("takeover", "master_dead", unchanged),
        **order("degrade", "slave_gone", "1x100 _x100 2x20"),
        **epochs("takeover", "master_dead", "2x100 _x100 2x20"),
        **epochs("degrade", "slave_gone", "3x100 _x100 5x20"),
    }
    firing = 'count by (alertname) (ALERTS{alertstate="firing",severity!="info"})'
    fired = ExpectedSamples(firing, "53m", {'{alertname="PairWentOnAlone"}': 1})
    assert_passes(tmp_path, [case("gap", series.items(), [fired])], *BY_GROUP)


@pytest.mark.parametrize("limit", [85, 60])
@pytest.mark.parametrize("minutes", [3, 10, 30])
def test_a_filling_disk_pages_before_its_limit(minutes: int, limit: int, tmp_path: Path) -> None:
    """After five calm minutes, 30 points are filled in `minutes`. The page is a minute early."""
    free = 100 - limit + 30
    series = store_case(f"{free}x19 {free}-{30 / (4 * minutes)}x{4 * minutes}")
    series[f"brokertrio_store_disk_limit_ratio{{{BROKER}}}"] = f"{limit / 100}x150"
    pages = 'group(ALERTS{alertstate="firing",severity="page",alertname=~"Disk.*"})'
    paged = ExpectedSamples(pages, f"{5 + minutes - 1}m", {"{}": 1})
    assert_passes(tmp_path, [case("filling", series.items(), [paged])], "brokers")


def test_each_failover_is_an_alert_of_its_own(tmp_path: Path) -> None:
    """The same replica takes over twice in three minutes, for the same cause, and then restarts."""
    series = order("takeover", "master_dead", "0x3 1x11 2x7 0x76")
    series |= epochs("takeover", "master_dead", "0x3 2x11 6x7 0x76")
    fired = ExpectedSamples(
        f"count by (epoch) ({FIRED})", "25m", {'{epoch="2"}': 1, '{epoch="6"}': 1}
    )
    assert_passes(tmp_path, [case("two failovers", series.items(), [fired])], "pairs")


@pytest.mark.parametrize(
    ("alert", "action", "cause", "text"),
    [
        ("PairTookOver", "takeover", "master_dead", "became the master"),
        ("PairWentOnAlone", "degrade", "slave_gone", "began to acknowledge sends alone"),
    ],
)
def test_two_actions_in_a_row_name_their_epochs_and_times(
    alert: str, action: str, cause: str, text: str, tmp_path: Path
) -> None:
    """One replica acts after one minute and the other after four. Both alerts fire then."""
    (rule,) = (one for one in ALERTS if one.name == alert)
    second = order(action, cause, "0x15 1x84") | epochs(action, cause, "0x15 6x84")
    first = order(action, cause) | epochs(action, cause, "0x3 2x96")
    series = second | {name.replace(BROKER_2, BROKER): values for name, values in first.items()}
    labels = {
        "cluster": "c",
        "node_type": "broker",
        "node_id": "a",
        "order": action,
        "cause": cause,
    }
    expected = [
        {
            "exp_labels": labels | {"instance": instance, "epoch": epoch},
            "exp_annotations": {
                "text": f"{instance} {text} in epoch {epoch}, "
                f"first seen at 1970-01-01 {at} +0000 UTC."
            },
        }
        for instance, epoch, at in (("a1", "2", "00:01:00"), ("a2", "6", "00:04:00"))
    ]
    rules = [
        {"alert": alert, "expr": rule.expr, "annotations": {"text": with_names(rule.description)}}
    ]
    test = {
        "interval": "15s",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "alert_rule_test": [
            {"alertname": alert, "eval_time": at, "exp_alerts": expected} for at in ("4m", "8m")
        ],
    }
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))
    cases = {"rule_files": ["rules.yml"], "evaluation_interval": "15s", "tests": [test]}
    (tmp_path / "cases.yml").write_text(json.dumps(cases))
    subprocess.run([binary("promtool"), "test", "rules", tmp_path / "cases.yml"], check=True)
