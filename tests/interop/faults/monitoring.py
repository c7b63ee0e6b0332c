"""Breaks the monitoring, and plants figures that no test may cause on a machine."""

import os
import signal
import time
from typing import Final

from tests.interop.breakable import Site
from tests.interop.faults.fault import AlertFault, plant
from tests.waiting import wait_for

DAYS: Final = 91
HOST: Final = 'cluster="planted",host="p",instance="p1",job="node"'
CLOCK: Final = f"node_timex_maxerror_seconds{{{HOST}}} 16\n"
FIREWALL: Final = f"brokertrio_firewall_seen_timestamp_seconds{{{HOST}}} 1e9\n"
BACKUP: Final = (
    f'brokertrio_backup_timestamp_seconds{{{HOST},broker_name="p",replica="2"}} 1e9\n'
    f'brokertrio_backup_max_age_seconds{{{HOST},broker_name="p",replica="2"}} 93600\n'
)
MEMORY: Final = (
    f"node_memory_MemAvailable_bytes{{{HOST}}} 1e9\nnode_memory_MemTotal_bytes{{{HOST}}} 1e10\n"
)
VOLUME: Final = f'{{{HOST},fstype="ext4",mountpoint="/var"}}'
NO_SPACE: Final = f"node_filesystem_avail_bytes{VOLUME} 5\nnode_filesystem_size_bytes{VOLUME} 100\n"
NO_INODES: Final = f"node_filesystem_files_free{VOLUME} 5\nnode_filesystem_files{VOLUME} 100\n"
MONITOR: Final = "monitor_stopped"
"""The one fault that ends its alert, and whose fix raises it: it has a test of its own."""
FAILS: Final = """
groups:
  - name: failing
    interval: 1s
    rules:
      - record: failing
        expr: up * on (job) up
"""


def prove_long_ago(site: Site) -> None:
    at, name = time.time() - DAYS * 86_400, "brokertrio_drill_last_success_timestamp_seconds"
    page = f'# TYPE {name} gauge\n{name}{{pair="broker-a",drill="kill_master"}} {at:.0f}\n'
    (site.directory / "textfile" / "drills.prom").write_text(page)


def prove_nothing(site: Site) -> None:
    (site.directory / "textfile" / "drills.prom").unlink(missing_ok=True)


def turn_read_only(site: Site) -> None:
    series = f"node_filesystem_readonly{VOLUME}"
    plant(f"{series} 0\n")(site)
    wait_for(
        lambda: site.watch.samples(series, instant=True), "a scrape of the writable volume", 60
    )
    plant(f"{series} 1\n")(site)


def rule_file(site: Site, name: str, text: str) -> None:
    """Writes or removes a rule file, and lets Prometheus read its files again."""
    path = site.prometheus.directory / name
    path.unlink(missing_ok=True)
    if text:
        path.write_text(text)
    os.kill(site.prometheus.pid, signal.SIGHUP)


MONITORING: Final = {
    "proved_long_ago": AlertFault(
        "*a planted page* in the exporter's folder, because nobody waits 91 days",
        raises={"DrillProofOld"},
        do=prove_long_ago,
        undo=prove_nothing,
        finds={"DrillProofOld": "kill-master"},
    ),
    "exporter_stopped": AlertFault(
        "the node exporter is stopped",
        raises={"HostDown"},
        do=lambda site: site.node.stop(),
        undo=lambda site: site.node.start(),
    ),
    "rules_broken": AlertFault(
        "a rule file does not parse, and Prometheus reads its files again",
        raises={"ConfigReloadFailed"},
        do=lambda site: rule_file(site, "broken.yml", "groups: [\n"),
        undo=lambda site: rule_file(site, "broken.yml", ""),
        finds={"ConfigReloadFailed": "broken.yml"},
    ),
    "rule_fails": AlertFault(
        "a rule's match is many-to-many, and Prometheus reads its files again",
        raises={"RuleEvalFailing"},
        do=lambda site: rule_file(site, "failing.yml", FAILS),
        undo=lambda site: rule_file(site, "failing.yml", ""),
        finds={"RuleEvalFailing": "failing.yml"},
    ),
    "alertmanager_stopped": AlertFault(
        "the Alertmanager is stopped",
        raises={"AlertmanagerUnreachable"},
        do=lambda site: site.alertmanager.stop(),
        undo=lambda site: site.alertmanager.start(),
        finds={"AlertmanagerUnreachable": "static_configs"},
    ),
    MONITOR: AlertFault(
        "the Prometheus is stopped: this alert ends then, and fires whenever it runs",
        raises={"Watchdog"},
        do=lambda site: site.prometheus.stop(),
        undo=lambda site: site.prometheus.start(),
    ),
    "clock_off": AlertFault(
        "*planted figures*, because a test may not change this machine's clock",
        raises={"ClockSkew"},
        do=plant(CLOCK),
        undo=plant(""),
        cluster="planted",
        finds={"ClockSkew": "clock"},
    ),
    "firewall_flushed": AlertFault(
        "*planted figures*, because this machine has no firewall of ours",
        raises={"FirewallGone"},
        do=plant(FIREWALL),
        undo=plant(""),
        cluster="planted",
    ),
    "backup_old": AlertFault(
        "*planted figures*, because nobody waits a day",
        raises={"BackupTooOld"},
        do=plant(BACKUP),
        undo=plant(""),
        cluster="planted",
    ),
    "host_space_used": AlertFault(
        "*planted figures*, because others use this machine's disks",
        raises={"HostDiskLow"},
        do=plant(NO_SPACE),
        undo=plant(""),
        cluster="planted",
    ),
    "host_inodes_used": AlertFault(
        "*planted figures*, because others use this machine's disks",
        raises={"HostInodesLow"},
        do=plant(NO_INODES),
        undo=plant(""),
        cluster="planted",
    ),
    "host_read_only": AlertFault(
        "*planted figures*, because others use this machine's disks",
        raises={"HostFilesystemReadOnly"},
        do=turn_read_only,
        undo=plant(""),
        cluster="planted",
    ),
    "memory_used": AlertFault(
        "*planted figures*, because others work on this machine",
        raises={"MemoryNearLimit"},
        do=plant(MEMORY),
        undo=plant(""),
        cluster="planted",
        finds={"MemoryNearLimit": "RSS"},
    ),
}
