"""The group `backup`, and `backup list`.

A broker that is recovered on new hosts begins the next lineage (ops/backup/) in its bucket, so the
list has a row for each lineage.
"""

from itertools import groupby
from operator import attrgetter
from pathlib import Path

import click

from broker_trio.cli.backup.drill import drill
from broker_trio.cli.backup.options import backups_option, require_backups
from broker_trio.cli.backup.restore import plan, restore, restore_settings
from broker_trio.cli.backup.ship import check_settings, claim, ship
from broker_trio.cli.backup.take import step, take
from broker_trio.cli.common.output import json_option, print_result, print_table
from broker_trio.model.parse.sizes import size_text
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import time_text


@click.group(
    commands=[take, ship, check_settings, claim, plan, restore, restore_settings, drill, step]
)
def backup() -> None:
    """Take, ship, list and restore backups."""


@backup.command("list")
@click.argument("broker", default="", metavar="[NAME]")
@backups_option
@json_option
def list_backups(*, broker: str, backups: Path | None, as_json: bool) -> None:
    """Show the times to which each broker can be restored. --json lists every backup."""
    storage = require_backups(backups)
    brokers = [broker] if broker else storage.list_brokers()
    entries = [entry for name in brokers for entry in storage.list_backups(name)]
    if not entries:
        raise Failure(f"{storage} has no backup of {broker or 'any broker'}")
    rows = []
    is_shared = len({entry.cluster for entry in entries}) > 1
    by_series = attrgetter("cluster", "broker", "lineage")
    entries.sort(key=by_series)
    for (cluster, of_broker, lineage), grouped in groupby(entries, by_series):
        name = f"{of_broker} of {cluster}" if is_shared else of_broker
        found = list(grouped)
        newest = found[-1]
        times = (time_text(found[0].time_ms), time_text(newest.time_ms))
        rows.append((name, lineage or "", len(found), *times, size_text(newest.end - newest.begin)))
    columns = ("broker", "lineage", "backups", "oldest", "newest", "its log")
    print_result(
        {"backups": entries}, lambda: print_table(str(storage), columns, rows), as_json=as_json
    )
