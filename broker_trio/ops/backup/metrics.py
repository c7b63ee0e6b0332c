"""Writes the metrics of continuous and scheduled backups, for the node exporter."""

from collections.abc import Mapping
from pathlib import Path

import structlog

from broker_trio.broker.config import BrokerConfig
from broker_trio.metrics.catalogue import HOST_FAMILIES
from broker_trio.metrics.exposition import head_of, pairs
from broker_trio.ops.backup.bucket.shipping import ShippingStatus
from broker_trio.ops.backup.directory.schedule import ScheduledBackups

log = structlog.get_logger()


def write_metrics(path: Path, config: BrokerConfig, status: ShippingStatus) -> None:
    newest = status.newest
    values = {
        "brokertrio_backup_shipped_timestamp_seconds": newest.time_ms / 1000 if newest else 0,
        "brokertrio_backup_behind_bytes": status.behind_bytes,
        "brokertrio_backup_round_seconds": round(status.round_seconds, 3),
        "brokertrio_backup_uploaded_bytes_total": status.uploaded_bytes,
        "brokertrio_backup_failures_total": status.failures,
        "brokertrio_backup_upkeep_failing": int(status.is_upkeep_failing),
    }
    _write_values(path, config, values)


def write_schedule_metrics(
    path: Path, config: BrokerConfig, backups: ScheduledBackups, max_age_s: int
) -> None:
    newest_ms = max((entry.time_ms for entry in backups.entries), default=0)
    values = {
        "brokertrio_backup_timestamp_seconds": newest_ms // 1000,
        "brokertrio_backup_max_age_seconds": max_age_s,
        "brokertrio_backup_unreadable_manifests": len(backups.unreadable),
    }
    _write_values(path, config, values)


def _write_values(path: Path, config: BrokerConfig, values: Mapping[str, float]) -> None:
    """Replace the metrics file. An error is only logged, so a full disk cannot stop backups.

    The timestamp in the old file then ages, which raises the alert.
    """
    families = {family.name: family for family in HOST_FAMILIES}
    replica = str(config.replication.replica_id)
    labels = pairs(("broker_name", "replica"), (config.broker_name, replica))
    texts = [f"{head_of(families[name])}{name}{{{labels}}} {values[name]}\n" for name in values]
    unfinished = path.with_name(f"{path.name}.part")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        unfinished.write_text("".join(texts))
        unfinished.replace(path)
    except OSError as error:
        log.warning("backup.metrics_unwritable", path=str(path), problem=error.strerror)
