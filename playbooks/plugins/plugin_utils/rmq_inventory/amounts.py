"""Turns the durations, sizes, ratios and rates of an inventory into what the hosts can read.

An operator may write such an *amount* with its unit, in a server's settings, in a playbook's option
or in a role's variable. One example of each:

    broker_settings: {store: {disk_used_ratio_delete: 70%}}   ──▶  disk_used_ratio_delete = 0.7
    -e decommission_timeout=10m                               ──▶  600
    prometheus_retention: 30 days                             ──▶  30d

broker_trio's parsers read them on the controller. Hosts get plain numbers, because they may run a
release that refuses `70%`, or that takes a quota of `1M` for 60.

Playbooks call `play_amount` as a filter. The other functions run whenever a variable is read
(variables.py) or checked (validation.py). A `Quantity` says what a value measures and in which
unit, and parses it. A value is *ambiguous* if it is like `1M`, which may mean a minute or a month.
"""

import contextlib
import functools
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.sizes import read_size
from broker_trio.model.parse.times import UNITS, read_duration
from broker_trio.model.settings.entries import list_entries, read_table

from .shipped_yaml import read_yaml

SETTINGS_FILE = Path(__file__).resolve().parents[3] / "vars/settings.yml"
OF_ROLES = {
    "broker_backup_keep_days": Quantity.DAYS,
    "broker_backup_max_age_hours": Quantity.HOURS,
    "broker_restore_drill_max_age_hours": Quantity.HOURS,
}
"""The roles' variables with a unit. Their spec's type is raw, as Ansible's int refuses units."""
OF_PLAYS = {
    "capacity_max_bytes": Quantity.BYTES,
    "capacity_max_seconds": Quantity.SECONDS,
    "capacity_p99_ms": Quantity.MILLISECONDS,
    "capacity_rate": Quantity.PER_SECOND,
    "capacity_size": Quantity.BYTES,
    "capacity_step_seconds": Quantity.SECONDS,
    "decommission_look_s": Quantity.SECONDS,
    "decommission_quiet_s": Quantity.SECONDS,
    "decommission_timeout": Quantity.SECONDS,
    "drill_boot": Quantity.SECONDS,
    "drill_rate": Quantity.PER_SECOND,
    "drill_revert": Quantity.SECONDS,
    "drill_steady": Quantity.SECONDS,
    "failback_timeout": Quantity.SECONDS,
    "failover_timeout": Quantity.SECONDS,
    "health_timeout": Quantity.SECONDS,
    "patch_timeout": Quantity.SECONDS,
    "rejoin_timeout": Quantity.SECONDS,
    "restore_timeout": Quantity.SECONDS,
}
"""Options of playbooks, which belong to no role."""
# Values in Prometheus's own notation stay as they are, since a changed argument restarts it.
PROMETHEUS_DURATION = re.compile(r"0|(?=.)(\d+y)?(\d+w)?(\d+d)?(\d+h)?(\d+m)?(\d+s)?(\d+ms)?")
PROMETHEUS_SIZE = re.compile(r"0|\d+[MGT]B")


def play_amount(value: Any, name: str) -> Any:
    """Convert a playbook's option to a number; "" stays. Jinja's `int` would turn `10m` into 0."""
    if value == "":
        return value
    try:
        return OF_PLAYS[name].read(value)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None


def write_prometheus_duration(value: Any) -> str:
    """A duration in Prometheus's notation: `30 days` is `30d`. Raises `ValueError`."""
    if PROMETHEUS_DURATION.fullmatch(text := str(value).strip()):
        return text
    total_ms = round(1_000 * read_duration(text))
    units_ms = {unit: round(1_000 * UNITS[unit]) for unit in ("d", "h", "m", "s", "ms")}
    unit = next(unit for unit, ms in units_ms.items() if total_ms % ms == 0)
    return f"{total_ms // units_ms[unit]}{unit}"


def write_prometheus_size(value: Any) -> str:
    """A size in Prometheus's notation: `1.5 GiB` is `1536MB`. Raises `ValueError`."""
    if PROMETHEUS_SIZE.fullmatch(text := str(value).strip()):
        return text
    megabytes = read_size(text) >> 20
    if not megabytes:  # With a forgotten unit, Prometheus would delete all its samples.
        raise ValueError(f"{text!r} is less than 1 MiB; write a size with its unit, such as 20GB")
    return f"{megabytes}MB"


# -- the settings of servers ----------------------------------------------------------------------


@functools.cache
def load_quantities() -> Mapping[str, Mapping[str, str]]:
    """Load what each setting with a unit measures, by inventory variable and dotted key.

    A value names a `Quantity`, such as "BYTES". For a setting with several amounts, its shape comes
    first, as in "table of PER_SECOND".
    """
    found: Mapping[str, Mapping[str, str]] = read_yaml(SETTINGS_FILE)["settings_quantities"]
    return found


def _map_amounts(
    tree: Mapping[str, Any], variable: str, convert: Callable[[str, Quantity, Any], Any]
) -> dict[str, Any]:
    """Copy nested settings, with `convert(key, quantity, text)` in place of each amount's text.

    `tree` is the value of the inventory's `variable`, such as broker_settings.
    """

    def visit(key: str, value: Any, quantity: Quantity | None) -> Any:
        if name := load_quantities()[variable].get(key):
            shape, _, name = name.rpartition(" of ")
            quantity = Quantity[name]
            value = _unfold(value, shape)
        if isinstance(value, Mapping):
            return {one: visit(f"{key}.{one}", each, quantity) for one, each in value.items()}
        if isinstance(value, list):
            return [visit(f"{key}[]", each, quantity) for each in value]
        return convert(key, quantity, value) if quantity and isinstance(value, str) else value

    return {key: visit(key, value, None) for key, value in tree.items()}


def _unfold(value: Any, shape: str) -> Any:
    """The entries of a list or a table that is written as text."""
    if isinstance(value, str) and shape:
        with contextlib.suppress(ValueError):  # The text is then reported as a bad value.
            return list(list_entries(value)) if shape == "list" else read_table(value)
    return value


def plain_settings(tree: Mapping[str, Any], variable: str) -> dict[str, Any]:
    """The settings with numbers in place of texts. `list_unreadable` reports those that stay."""

    def convert(_key: str, quantity: Quantity, text: str) -> Any:
        try:
            return quantity.read(text)
        except ValueError:
            return text

    return _map_amounts(tree, variable, convert)


def _list_texts(tree: Mapping[str, Any], variable: str) -> list[tuple[str, Quantity, str]]:
    found: list[tuple[str, Quantity, str]] = []
    _map_amounts(tree, variable, lambda *each: found.append(each))
    return found


def list_unreadable(tree: Mapping[str, Any], variable: str) -> Iterator[str]:
    """A line for each duration, size, ratio or rate in the settings that cannot be read."""
    for key, quantity, text in _list_texts(tree, variable):
        try:
            quantity.read(text)
        except ValueError as error:
            yield f"{variable}: {key}: {error}"
