"""`broker-trio backup drill`: restores the newest backups, and reads them back."""

import os
from functools import partial
from pathlib import Path

import click

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.cli.backup.options import backups_option, require_backups, require_own_backups
from broker_trio.cli.common.amounts import WholeAmount
from broker_trio.cli.common.output import json_option, print_result
from broker_trio.cli.common.progress import PacedProgress, moving_line
from broker_trio.cli.common.times import Delay
from broker_trio.cli.servers.command import load_config, log_to_stderr
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.connection.run import run_loop
from broker_trio.ops.errors import Failure
from broker_trio.ops.restore_drill.local_role import is_master_of_pair
from broker_trio.ops.restore_drill.report import RestoreReport, write_drill_metrics
from broker_trio.ops.restore_drill.run import RestoreDrill
from broker_trio.ops.restore_drill.space import open_work_space
from broker_trio.ops.user_directories import user_directory


@click.command()
@click.argument("broker", default="", metavar="[NAME]")
@backups_option
@click.option(
    "--cluster", default="", help="Use only this cluster's backups. Default: this host's cluster."
)
@click.option(
    "--work-dir",
    type=click.Path(file_okay=False, path_type=Path),
    help="Where the store is restored; by default in ~/.cache/broker-trio.",
)
@click.option(
    "--disk-percent-max",
    type=WholeAmount(Quantity.PERCENT, 1, 99),
    default=80,
    show_default=True,
    help="Fail rather than fill the disk of --work-dir beyond this.",
)
@click.option(
    "--time-limit",
    type=Delay(),
    help="Time limit for each broker. Default: fail only after ten minutes without progress.",
)
@click.option(
    "--unless-master",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Do nothing if the broker with this configuration file is the master of a pair.",
)
@click.option(
    "--metrics-file",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the result for NAME to this file, for the node exporter.",
)
@click.option(
    "--max-age-hours",
    type=WholeAmount(Quantity.HOURS, 0, 10_000),
    default=0,
    help="For the metrics: hours after the last passed drill at which the alert RestoreProofOld "
    "fires; 0: never.",
)
@json_option
def drill(
    *,
    broker: str,
    backups: Path | None,
    cluster: str,
    work_dir: Path | None,
    disk_percent_max: int,
    time_limit: float | None,
    unless_master: Path | None,
    metrics_file: Path | None,
    max_age_hours: int,
    as_json: bool,
) -> None:
    """Restore the newest backups, and read them back.

    For each broker, or the named one, it restores a store on this machine, starts a broker on it
    that joins no cluster, and compares every message with the backup. It reports the age of the
    data and the time taken, and exits with 1 unless all pass.
    """
    max_age_s = max_age_hours * 3_600
    if metrics_file is not None:
        if not broker:
            raise click.UsageError("--metrics-file needs a broker's NAME")
        # Write the metrics before the drill too, so that they exist even if it never ends.
        write_drill_metrics(metrics_file, broker, max_age_s=max_age_s)
    if unless_master is not None and _is_master(unless_master):
        line = "nothing was restored: this replica is the master, and its slave runs the drill"
        print_result({"passed": None, "drills": [], "lines": [line]}, line, as_json=as_json)
        return
    open_own = partial(require_own_backups, backups, cluster)
    names = [broker] if broker else open_own().list_brokers()
    # If only other clusters have backups there, take their brokers. Each drill then fails with a
    # report that says so.
    names = names or require_backups(backups).list_brokers()
    if not names:
        raise Failure(f"{backups} has no backup", "check --backups")
    work_dir = work_dir or user_directory(os.environ, "CACHE")
    reports = []
    for name in names:
        with open_work_space(work_dir, disk_percent_max) as space, moving_line() as moving:
            show_progress = PacedProgress(moving).show
            one = RestoreDrill(
                name, cluster=cluster, space=space, environ=os.environ, show_progress=show_progress
            )
            reports.append(run_loop(partial(one.run, open_own, time_limit)))
    if metrics_file is not None:
        write_drill_metrics(metrics_file, broker, max_age_s=max_age_s, report=reports[0])
    _print_reports(reports, as_json=as_json)


def _is_master(path: Path) -> bool:
    config = load_config(path, BrokerConfig, check)
    log_to_stderr(as_json=config.log_json)
    return run_loop(partial(is_master_of_pair, config))


def _print_reports(reports: list[RestoreReport], *, as_json: bool) -> None:
    """Print the reports of restore drills. Raises `Failure` unless all have passed."""
    failed = [report for report in reports if not report.passed]
    lines = [line for report in reports for line in report.list_lines()]
    print_result({"passed": not failed, "drills": reports, "lines": lines}, *lines, as_json=as_json)
    if failed:
        raise Failure(
            f"the restore drill of {failed[0].broker} failed: {failed[0].problem}",
            failed[0].advice or "broker-trio runbook RestoreDrillFailed",
        )
