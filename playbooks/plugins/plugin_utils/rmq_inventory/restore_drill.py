"""Builds the command of a restore drill for its playbook and its timer, and reads its results.

A *restore drill* (`broker-trio backup drill`) proves that a backup works: it restores the newest
one into a scratch directory, and reads every message back. In a pair it runs on the slave's host,
unless `on_master` is set.

An operator runs the drill with restore_drill.yml, and `broker_restore_drill_schedule` runs it from
a systemd timer on the brokers' hosts.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from broker_trio.ops.backup.bucket.settings import HOST_SETTINGS

from .variables import Variables, option

# The directory from which the node exporter publishes metrics files.
METRICS = "/var/lib/prometheus/node-exporter"
# The drill must not fill a disk to the level at which a broker deletes messages to free space. So
# it stays MARGIN_PERCENT below that level.
DELETING_RATIO = 0.85  # The default of store.disk_used_ratio_force.
MARGIN_PERCENT = 5


def restore_drill_arguments(
    variables: Variables, broker: Mapping[str, Any], cluster: str, on_master: bool = False
) -> list[str]:
    """Return the arguments of `broker-trio` that run the drill for one of a host's brokers.

    `broker` has its broker `name`, and its `instance` name, such as broker-a-1. The backups come
    from the S3 bucket if there is one (`HOST_SETTINGS` is its settings file), else from a
    directory.
    """
    instance = broker["instance"]
    backups = option(variables, "broker_backup_dir")
    if variables.get("broker_backup_bucket"):
        backups = HOST_SETTINGS
    store = option(variables, "broker_settings").get("store", {})
    deleting_percent = round(100 * float(store.get("disk_used_ratio_force", DELETING_RATIO)))
    options = {
        "--cluster": cluster,
        "--backups": backups,
        "--work-dir": f"{option(variables, 'broker_restore_drill_dir')}/{instance}",
        "--disk-percent-max": max(1, deleting_percent - MARGIN_PERCENT),
        "--metrics-file": f"{METRICS}/broker-trio-restore-drill@{instance}.prom",
    }
    if option(variables, "broker_restore_drill_schedule"):
        options["--max-age-hours"] = option(variables, "broker_restore_drill_max_age_hours")
    if not on_master:
        options["--unless-master"] = f"/etc/broker-trio/{instance}.toml"
    return [
        "backup",
        "drill",
        broker["name"],
        *(f"{name}={value}" for name, value in options.items()),
    ]


def restore_drill_outcome(
    hosts_runs: Iterable[Mapping[str, Any]], names: Iterable[str]
) -> dict[str, list[str]]:
    """Collect the `lines` and `problems` of all drills. An untested broker is a problem too.

    `hosts_runs` has each host's registered loop over its brokers (`broker_each`), and `names` are
    the broker names that should have been tested. A run that skipped a master reports no `drills`.
    """
    lines = []
    problems = []
    tried = set()
    for run in (run for runs in hosts_runs for run in runs.get("results", [])):
        broker = run["broker_each"]
        output = json.loads(run.get("stdout") or "{}")
        if output.get("drills"):
            tried.add(broker["name"])
            lines += output["lines"]
        if run.get("rc") != 0:
            tried.add(broker["name"])
            error = run.get("stderr") or run.get("msg", "")
            problems.append(f"{broker['replica']}: {error}")
    problems += [
        f"{name}: no host of this run has its slave; -e restore_drill_on_master=true uses the master's"
        for name in names
        if name not in tried
    ]
    return {"lines": lines, "problems": problems}
