"""`backup plan`, `restore` and `restore-settings`: the steps of the playbook recover."""

import grp
import pwd
from functools import partial
from pathlib import Path
from typing import Final

import click

from broker_trio.cli.backup.options import backups_option, require_own_backups, require_path
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.output import json_option, print_result
from broker_trio.cli.common.progress import moving_line
from broker_trio.cli.common.times import When
from broker_trio.cli.verify.report import VerifyProgress
from broker_trio.ops.backup.cluster_state import apply_cluster_files
from broker_trio.ops.backup.directory.listing import open_directory
from broker_trio.ops.backup.locations import open_bucket
from broker_trio.ops.backup.manifest import BackupDamaged
from broker_trio.ops.backup.reading import Backup, OtherCluster
from broker_trio.ops.backup.recovery import choose_backup, describe_lost_piece, plan_recovery
from broker_trio.ops.backup.restored import is_restored
from broker_trio.ops.connection.run import ClusterTarget, run

time_option: Final = click.option(
    "--time", "at_ms", type=When(), help="Use the newest backup taken at or before this time."
)


@click.command()
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@time_option
@backups_option
@json_option
def plan(*, names: tuple[str, ...], at_ms: int | None, backups: Path | None, as_json: bool) -> None:
    """Show what a restore from a bucket would lose."""
    bucket = open_bucket(require_path(backups))
    plans = [plan_recovery(bucket, name, at_ms) for name in names]
    lines = [line for one in plans for line in (*one.lines, one.activity) if line]
    print_result({"plans": plans, "brokers": bucket.list_brokers()}, *lines, as_json=as_json)


@click.command()
@click.argument("name")
@click.option(
    "--to",
    "data",
    type=click.Path(file_okay=False, path_type=Path),
    required=True,
    help="The data directory to restore into. It must not contain a store.",
)
@time_option
@click.option("--owner", default="", help="The user and group that will own the files.")
@click.option(
    "--accept-loss",
    is_flag=True,
    help="Restore a damaged backup, and lose the messages in its damaged parts.",
)
@click.option(
    "--cluster", default="", help="Use only this cluster's backups. Default: this host's cluster."
)
@backups_option
@json_option
def restore(
    *,
    name: str,
    data: Path,
    at_ms: int | None,
    owner: str,
    accept_loss: bool,
    cluster: str,
    backups: Path | None,
    as_json: bool,
) -> None:
    """Restore a backup into a data directory.

    NAME is a broker, a backup in a bucket, or the path of a backup's directory. After an
    interruption, the same command fetches only what is missing.
    """
    if owner:
        _require_owner(owner)
    backup = _open_named(name, at_ms, backups, cluster)
    changed = not is_restored(data, backup.digest)
    lost = []
    if changed:
        with moving_line() as line:
            show = VerifyProgress(line).show_bytes
            try:
                lost = backup.write_store(data, show, owner=owner, accept_loss=accept_loss)
            except BackupDamaged as damage:
                damage.advice = damage.advice or "restore another time, or accept this loss"
                raise
    lines = [describe_lost_piece(backup.entry, piece) for piece in lost]
    lines.append(f"{data} has the store of {backup.entry.name}")
    result = {"backup": backup.entry, "changed": changed, "lost": lost, "lines": lines}
    print_result(result, *lines, as_json=as_json)


def _open_named(name: str, at_ms: int | None, backups: Path | None, cluster: str) -> Backup:
    if not _is_path(name, backups):
        backup = choose_backup(require_own_backups(backups, cluster), name, at_ms)
    elif at_ms is None:
        backup = open_directory(Path(name).absolute())
    else:
        raise click.UsageError("a backup's directory takes no --time")
    if cluster not in {"", backup.manifest.cluster}:
        raise OtherCluster(backup.entry.name, [backup.manifest.cluster], [cluster])
    return backup


def _is_path(name: str, backups: Path | None) -> bool:
    """Whether NAME is a path. With `backups`, a bare word is a broker's name instead."""
    path = Path(name)
    if path.is_absolute():
        return True
    return path.is_dir() and (backups is None or "/" in name)


def _require_owner(owner: str) -> None:
    try:
        pwd.getpwnam(owner)
        grp.getgrnam(owner)
    except KeyError as error:
        raise click.BadParameter(f"no user and group {owner!r}", param_hint="--owner") from error


@click.command("restore-settings")
@click.argument("name")
@time_option
@backups_option
@cluster_command
def restore_settings(
    *, name: str, at_ms: int | None, backups: Path | None, target: ClusterTarget, as_json: bool
) -> None:
    """Restore a backup's accounts and key-value settings.

    NAME is a broker or a backup. Other accounts and keys stay.
    """
    backup = choose_backup(open_bucket(require_path(backups)), name, at_ms)
    wanted = [file for file in backup.manifest.files if file.path.startswith("cluster/")]
    files = {file.path: backup.read_file(file) for file in wanted}
    counts = run(target, partial(apply_cluster_files, files=files), changes=True)
    text = f"restored accounts: {counts['accounts']}, key-value settings: {counts['settings']}"
    print_result(counts, text, as_json=as_json)
