"""No page fires on an ordinary day, with all rules loaded and their real waits.

A day is a healthy cluster with the series that every page reads, and what that day changes in it.
Series have a value every 15 s, for 100 minutes.
"""

import re
from pathlib import Path

import promql_parser as promql
import pytest

from grafana.src.alerts import ALERTS, BY_GROUP
from grafana.src.alerts.alert import BROKER, BROKER_2, NAMESERVER, NAMESERVER_2, RuleCase
from grafana.src.alerts.disks import CAPACITY_TOPIC, space_case, store_case
from grafana.src.lint import walk
from grafana.src.promtool import ExpectedSamples, case
from grafana.src.recording import RECORDING
from tests.unit.grafana.rule_cases import assert_passes, sends

ON, OFF, CLOCK = "1x400", "0x400", "0+15x400"
PROXY = 'cluster="c",node_type="proxy",node_id="p",instance="p1"'
GROUP = f'{BROKER},topic="t",consumer_group="g"'
CANARY = 'brokertrio_canary_failing_seconds{cluster="c",path="direct",broker_name="a"}'
NO_SLAVE = f'brokertrio_replication_sends_refused_total{{{BROKER},reason="no_slave"}}'
IN_SYNC = f'brokertrio_replication_replicas{{{BROKER},state="in_sync"}}'
PAGED = 'count by (alertname) (last_over_time(ALERTS{alertstate="firing",severity="page"}[1d]))'


def replica(labels: str, role: str) -> RuleCase:
    """Its disk is 30% full, and grows by 1% an hour."""
    return store_case("70-0.004x400", labels, role) | {
        f"{name}{{{labels}{more}}}": values
        for name, more, values in (
            ("up", "", ON),
            ("brokertrio_ready", "", ON),
            ("brokertrio_may_write", "", ON if role == "master" else OFF),
            ("brokertrio_nameserver_registered", "", ON),
            ("brokertrio_store_refused_total", ',reason="busy"', OFF),
            ("brokertrio_store_refused_total", ',reason="disk_full"', OFF),
            ("brokertrio_store_damaged_ranges", "", OFF),
            ("brokertrio_store_corrupt_records_total", "", OFF),
            ("brokertrio_store_lost_timestamp_seconds", "", OFF),
            ("brokertrio_store_expired_files_total", ',cause="age"', "0+0.01x400"),
            ("rocketmq_storage_message_reserve_time_milliseconds", "", f"{72 * 3_600_000}x400"),
            ("brokertrio_tls_certificate_expiry_timestamp_seconds", "", f"{90 * 86_400}x400"),
        )
    }


def nameserver(labels: str) -> RuleCase:
    heartbeat = "brokertrio_ns_broker_last_heartbeat_timestamp_seconds"
    return {
        f"up{{{labels}}}": ON,
        f"brokertrio_ns_route_fingerprint{{{labels}}}": "5x400",
        f'brokertrio_ns_record_members{{{labels},broker_name="a"}}': "2x400",
        f'brokertrio_ns_master_unreachable_seconds{{{labels},broker_name="a"}}': OFF,
        f'{heartbeat}{{{labels},broker_name="a",broker_id="0"}}': CLOCK,
    }


def disks(free_percent: str) -> RuleCase:
    return store_case(free_percent) | store_case(free_percent, BROKER_2, "slave")


HEALTHY = {
    **replica(BROKER, "master"),
    **replica(BROKER_2, "slave"),
    **nameserver(NAMESERVER),
    **nameserver(NAMESERVER_2),
    **sends("success", "0+1500x400"),
    **sends("service_not_available", OFF),
    f"brokertrio_replication_source_connected{{{BROKER_2}}}": ON,
    f'brokertrio_replication_lag_bytes{{{BROKER},replica="2"}}': OFF,
    f'brokertrio_receipts_total{{{BROKER},durability="slave_timeout"}}': OFF,
    f'rocketmq_messages_in_total{{{BROKER},topic="t",is_system="false"}}': "0+1500x400",
    f"rocketmq_consumer_lag_latency_milliseconds{{{GROUP}}}": "500x400",
    f"brokertrio_store_keeps_unread{{{BROKER}}}": ON,
    f"up{{{PROXY}}}": ON,
    f"brokertrio_ready{{{PROXY}}}": ON,
    f"brokertrio_proxy_messages_total{{{PROXY}}}": "0+150x400",
    f'brokertrio_proxy_calls_total{{{PROXY},code="20000"}}': "0+150x400",
    CANARY: OFF,
    NO_SLAVE: OFF,
    IN_SYNC: ON,
}
ONLY_IN_A_FAULT = {
    "ALERTS",
    "brokertrio_consumer_filter_wait_ratio",
    "brokertrio_ns_write_wiped",
    "brokertrio_store_disk_shortage",
}
RESTART = "1x40 0 1x358"
DAYS: dict[str, RuleCase] = {
    "first hour, with an import of old messages": disks("99-0.15x200 69x200"),
    "new pair with a small disk, on which capacity writes 109 MiB": disks(
        "97.7x7 97.7-0.34x8 95-0.001x384"
    ),
    "new slave that copies its master for 90 minutes": {
        **store_case("99-0.15x360 45x40", BROKER_2, "slave"),
        f'brokertrio_replication_lag_bytes{{{BROKER},replica="2"}}': "36e10-1e9x360 0x40",
        IN_SYNC: "0x360 1x40",
    },
    "capacity on a disk that is half full": {
        **disks("50x280 50-1.25x12 35-0.004x107"),
        f'rocketmq_messages_in_total{{{BROKER},topic="{CAPACITY_TOPIC}",is_system="false"}}': (
            "_x281 0+90000x12 stale"
        ),
    },
    "upgrade, one server after the other": {
        f"up{{{NAMESERVER}}}": "1x20 0 1x378",
        f"up{{{NAMESERVER_2}}}": "1x24 0 1x374",
        f"brokertrio_ns_route_fingerprint{{{NAMESERVER}}}": "5x20 stale 0x1 5x376",
        f"up{{{BROKER_2}}}": RESTART,
        f"brokertrio_ready{{{BROKER_2}}}": RESTART,
        f"brokertrio_nameserver_registered{{{BROKER_2}}}": "1x40 stale 0 1x357",
        f"brokertrio_replication_source_connected{{{BROKER_2}}}": RESTART,
        f"up{{{PROXY}}}": "1x60 0 1x338",
        f"brokertrio_ready{{{PROXY}}}": "1x60 stale 1x338",
        f'brokertrio_proxy_calls_total{{{PROXY},code="50001"}}': "0x40 100x20 0x338",
        **sends("service_not_available", "0x40 600x359"),
        NO_SLAVE: "0x40 600x359",
        IN_SYNC: RESTART,
        CANARY: "0x40 12 0x358",
    },
    "batch job that writes 20% of the disk in 40 minutes": disks(
        "70-0.004x160 69-0.125x160 49-0.004x78"
    ),
    "batch job that reads once a day": {
        f"rocketmq_consumer_lag_latency_milliseconds{{{GROUP}}}": f"{23 * 3_600_000}+15000x400"
    },
    "copy of one large file": disks("45x280 30-0.004x119"),
}


def list_metrics(expr: str) -> set[str]:
    """With those behind its recording rules."""
    recorded = {rule.name: rule.expr for rule in RECORDING}
    nodes = [getattr(node, "vector_selector", node) for node, _ in walk(promql.parse(expr))]
    names = {node.name for node in nodes if isinstance(node, promql.VectorSelector)}
    behind = [list_metrics(recorded[name]) for name in names & recorded.keys()]
    return (names - recorded.keys()).union(*behind)


def test_a_day_has_the_series_of_every_page() -> None:
    """Without its series a page would be silent whatever its rule says. Add them to HEALTHY."""
    read = set().union(*(list_metrics(one.expr) for one in ALERTS if one.severity == "page"))
    assert read - {name.partition("{")[0] for name in HEALTHY} == ONLY_IN_A_FAULT


@pytest.mark.slow
@pytest.mark.parametrize("day", DAYS)
def test_nobody_is_paged(day: str, tmp_path: Path) -> None:
    series = (HEALTHY | DAYS[day]).items()
    assert_passes(tmp_path, [case(day, series, [ExpectedSamples(PAGED, "99m", {})])], *BY_GROUP)


@pytest.mark.slow
def test_growth_that_lasts_pages_hours_ahead(tmp_path: Path) -> None:
    paged = ExpectedSamples(PAGED, "65m", {'{alertname="DiskFullSoon"}': 2})
    series = (HEALTHY | disks("70-0.04x400")).items()
    assert_passes(tmp_path, [case("growth", series, [paged])], *BY_GROUP)


@pytest.mark.slow
def test_a_download_that_has_ended_raises_no_ticket_for_its_host(tmp_path: Path) -> None:
    fired = 'last_over_time(ALERTS{alertname="HostDiskLow",alertstate="firing"}[1h])'
    series = space_case("24x120 24-0.5x8 20-0.001x70").items()
    assert_passes(
        tmp_path, [case("download", series, [ExpectedSamples(fired, "49m", {})])], "monitoring"
    )


def test_the_manual_names_each_alert_that_compares_with_the_past() -> None:
    assert [
        one.name for one in ALERTS if re.search(r"\boffset ", one.expr) and not one.history
    ] == []
