"""`backup take` and `backup step`, which write backups into a directory."""

import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import click

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.cli.common.amounts import WholeAmount
from broker_trio.cli.common.cluster_options import cluster_command, cluster_options
from broker_trio.cli.common.output import print_json, print_result
from broker_trio.cli.servers.command import config_option, load_config, log_to_stderr
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.backup.cluster_state import (
    LeftToMembers,
    ask_source,
    find_address,
    report_progress,
)
from broker_trio.ops.backup.copying import BackupSource
from broker_trio.ops.backup.directory.schedule import BackupSeries, ScheduledBackups
from broker_trio.ops.backup.directory.source import CopiedReplica
from broker_trio.ops.backup.directory.steps import StepRequest, run_step
from broker_trio.ops.backup.locations import print_warning
from broker_trio.ops.backup.manifest import decode_document
from broker_trio.ops.backup.metrics import write_schedule_metrics
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import now_ms
from broker_trio.runtime.disk import RealDisk
from broker_trio.wire.retention import BackupProgress


@click.command()
@config_option
@click.option(
    "--to",
    "parent",
    type=click.Path(file_okay=False, path_type=Path),
    required=True,
    help="The directory of backups.",
)
@click.option(
    "--keep",
    type=click.IntRange(1, 10_000),
    help="Take a scheduled backup, and keep this number of the newest scheduled backups. In a "
    "pair, the slave takes it if possible.",
)
@click.option(
    "--metrics",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the schedule's metrics to this file, for the node exporter.",
)
@click.option(
    "--max-age-hours",
    type=WholeAmount(Quantity.HOURS, 1, 10_000),
    default=26,
    show_default=True,
    help="For the metrics: the age of the newest backup, in hours, at which BackupTooOld fires.",
)
@cluster_command
def take(
    *,
    path: Path,
    parent: Path,
    keep: int | None,
    metrics: Path | None,
    max_age_hours: int,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Back up this host's broker into a directory.

    Copies only what the previous backup in that directory lacks. For a pair, schedule the command
    with --keep on both hosts: the master skips its backup while its slave is in sync.
    """
    config = load_config(path, BrokerConfig, check)
    log_to_stderr(as_json=config.log_json)
    name = f"{config.broker_name}/{config.replication.replica_id}"
    ask = partial(run, target)
    replica = CopiedReplica(ask, config.broker_name, find_address(config), config.replication.is_on)
    max_age_s = max_age_hours * 3_600
    # At the first run, write metrics without any backup now, since the copy may hang or take days.
    if metrics is not None and not metrics.exists():
        write_schedule_metrics(metrics, config, ScheduledBackups([], []), max_age_s)
    with _explain_file_errors(parent), closing(RealDisk(config.data, read_only=True)) as disk:
        source = BackupSource(
            config.cluster_name, config.broker_name, name, disk, path, replica.ask_end
        )
        series = BackupSeries(parent, source, print_warning)
        try:
            # --keep marks a scheduled run.
            if keep and (text := explain_skip(target, config, name)):
                print_result({"backup": None}, text, as_json=as_json)
                return
            taken = series.add(replica, keep)
        finally:
            if metrics is not None:
                write_schedule_metrics(metrics, config, series.list_scheduled(), max_age_s)
    if keep:
        report_scheduled(target, config, taken.end)
    copied = f"{taken.copied_bytes} bytes of it copied"
    text = f"{taken.directory}: log {taken.begin} to {taken.end}, {copied}"
    print_result({"backup": taken}, text, as_json=as_json)


def explain_skip(target: ClusterTarget, config: BrokerConfig, name: str) -> str:
    """Say why the replica of this name leaves a scheduled backup to another, or return ""."""
    try:
        state = run(target, partial(ask_source, config=config))
    except LeftToMembers as reason:
        return reason.message
    has_slave_in_sync = state.slave_begin is not None
    return f"{name} is the master, and its slave takes the backup" if has_slave_in_sync else ""


def report_scheduled(target: ClusterTarget, config: BrokerConfig, end: int) -> None:
    """Report the backup's end offset to all replicas, since each may be master later."""
    progress = BackupProgress(kind="directory", end=end, taken_ms=now_ms())
    for address in filter(None, (find_address(config), *config.replication.peers)):
        try:
            run(target, partial(report_progress, address=address, progress=progress))
        except Failure as failure:
            print_warning(f"cannot report this backup to {address}: {failure.message}")


@click.command()
@cluster_options
def step(*, target: ClusterTarget) -> None:
    """Serve the playbooks' module rmq_backup.

    It reads that module's options as JSON from stdin, and prints its result.
    """
    request = decode_document("the request", sys.stdin.buffer.read(), StepRequest)
    with _explain_file_errors(Path(request.folder)):
        print_json(run_step(request, partial(run, target), print_warning))


@contextmanager
def _explain_file_errors(directory: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Failure(f"{error.filename or directory}: {error.strerror}") from error
