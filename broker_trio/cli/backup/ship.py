"""`backup ship`, `claim` and `check`: continuous backups of a broker to an S3 bucket.

All three run on the broker's host. `ship` is a service that uploads a backup at each interval,
`claim` lets a recovered pair write the backups from then on, and `check` tests the bucket.

`ship` runs on both hosts of a pair, but normally only the slave's uploads. The master's does so
while no slave is in sync, or when the slave's backup is overdue. ops/backup/bucket/uploading.py
describes a round of uploading.
"""

import random
from functools import partial
from pathlib import Path

import click
import structlog

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.cli.backup.options import backups_option, require_path
from broker_trio.cli.common.amounts import WholeAmount
from broker_trio.cli.common.cluster_options import cluster_command, target_of
from broker_trio.cli.common.output import json_option, print_result
from broker_trio.cli.servers.command import config_option, load_config, log_to_stderr
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.backup.bucket.check import check_bucket
from broker_trio.ops.backup.bucket.lineages import claim_lineage
from broker_trio.ops.backup.bucket.seams import SystemClock
from broker_trio.ops.backup.bucket.shipping import Shipper, ShipperHost, ShippingStatus
from broker_trio.ops.backup.cluster_state import (
    ask_source,
    find_address,
    identify_stores,
    report_progress,
)
from broker_trio.ops.backup.live_store import LiveStore
from broker_trio.ops.backup.locations import SHORT_PATIENCE_S, open_bucket
from broker_trio.ops.backup.metrics import write_metrics
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure
from broker_trio.runtime.disk import RealDisk
from broker_trio.wire.retention import BackupProgress

log = structlog.get_logger()


@click.command()
@config_option
@backups_option
@click.option(
    "--keep-days",
    type=WholeAmount(Quantity.DAYS, 1, 3_650),
    help="Delete backups older than this number of days. Default: delete none.",
)
@click.option(
    "--interval",
    "interval_s",
    type=WholeAmount(Quantity.SECONDS, 1, 60),
    default=30,
    show_default=True,
    help="Seconds between two backups.",
)
@click.option(
    "--metrics",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write metrics to this file, for the node exporter.",
)
@click.option("--once", is_flag=True, help="Take one backup from this replica, and exit.")
@cluster_command
def ship(
    *,
    path: Path,
    backups: Path | None,
    keep_days: int | None,
    interval_s: int,
    metrics: Path | None,
    once: bool,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Keep backing up this host's broker to a bucket.

    It reads the broker's configuration file and store. Run it beside both replicas of a pair.
    """
    config = load_config(path, BrokerConfig, check)
    log_to_stderr(as_json=config.log_json)
    find_target = partial(target_of, click.get_current_context(), target.timeout_s)
    host = ShipperHost(
        LiveStore(RealDisk(config.data, read_only=True), config.store.commit_log_segment_bytes),
        # The target is resolved for each call: secrets and nameservers may change while this runs.
        ask=lambda work: run(find_target(), work),
        clock=SystemClock(),
        entropy=random.Random(),
    )
    # The bucket's requests are retried only briefly, because the next round tries again anyway.
    bucket = open_bucket(require_path(backups), SHORT_PATIENCE_S)
    shipper = Shipper(config, path, bucket, host, keep_days=keep_days)

    def publish(status: ShippingStatus) -> None:
        if metrics is not None:
            write_metrics(metrics, config, status)

    def finish_round(status: ShippingStatus) -> None:
        publish(status)
        report_shipped(host, config, status)

    if not once:
        if metrics is not None and not metrics.exists():  # The first round may take hours.
            publish(shipper.status)
        report_shipped(host, config, shipper.status)
        shipper.run(interval_s, finish_round)  # This never returns; the rest is for --once.
    shipper.run_round()
    status = shipper.status
    publish(status)
    assert status.newest is not None
    text = f"{status.newest.name}: {status.uploaded_bytes} bytes uploaded"
    print_result(status, text, as_json=as_json)


def report_shipped(host: ShipperHost, config: BrokerConfig, status: ShippingStatus) -> None:
    """Report to the broker up to which offset the bucket has its log; 0 before any backup.

    The command `cluster free`, which deletes old messages for space, keeps the log after it.
    """
    progress = BackupProgress(kind="bucket", end=0)
    if status.newest is not None:
        progress = BackupProgress(
            kind="bucket", end=status.newest.end, taken_ms=status.newest.time_ms
        )
    try:
        host.ask(partial(report_progress, address=find_address(config), progress=progress))
    except Failure as failure:
        log.warning("backup.progress_not_reported", problem=failure.message)


@click.command()
@config_option
@backups_option
@click.option("--force", is_flag=True, help="Claim even if another site is still taking backups.")
@cluster_command
def claim(
    *, path: Path, backups: Path | None, force: bool, target: ClusterTarget, as_json: bool
) -> None:
    """Make this host's pair the writer of its backups.

    Use it after recovering a broker at another site; the playbooks `recover` and `restore` run it
    for you. It starts a new series of backups (a lineage) in the bucket. Earlier backups stay until
    they expire, and the old site can no longer write or delete any.
    """
    config = load_config(path, BrokerConfig, check)
    bucket = open_bucket(require_path(backups))
    # The claim names the ids of this broker's stores, which come from its status and its disk.
    state = run(target, partial(ask_source, config=config))
    stores = identify_stores(RealDisk(config.data, read_only=True), state)
    changed = claim_lineage(bucket, config.broker_name, stores, force=force)
    outcome = "begins a new lineage" if changed else "already writes the newest lineage"
    print_result({"changed": changed}, f"{config.broker_name} {outcome}", as_json=as_json)


@click.command("check")
@backups_option
@json_option
def check_settings(*, backups: Path | None, as_json: bool) -> None:
    """Test a bucket, and name the cause of a failure.

    It writes, reads, lists and deletes one object, and tries the encryption key on a backup if
    there is one. It fails if the bucket keeps versions, and the access key can delete them.
    """
    bucket = open_bucket(require_path(backups), SHORT_PATIENCE_S)
    has_versions = check_bucket(bucket)
    print_result(
        {"ok": True, "bucket": str(bucket), "versioned": has_versions},
        f"{bucket}: an object was written, read, listed and deleted",
        "the access key cannot delete its versions"
        if has_versions
        else "the bucket keeps no versions, so the access key can destroy every backup",
        as_json=as_json,
    )
