"""Reads and writes the values of live settings as text, and puts them into a configuration.

*Live settings* are those that change without a restart: retention, disk limits and quotas.
"""

import json
import re
from collections.abc import Mapping
from operator import attrgetter
from typing import Any, Final

import msgspec

from broker_trio.broker.config import BrokerConfig
from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.ratios import percent_text
from broker_trio.model.settings.apache import EQUIVALENTS
from broker_trio.model.settings.convert import read_setting
from broker_trio.model.settings.live import (
    LIVE_KEYS,
    QUOTA_KEYS,
    RATIO_KEYS,
    RETENTION_KEY,
    LiveName,
)

RETENTION_HOURS_MAX: Final = 2**31 - 1  # Apache's tools read it into an int.
RATE_MAX: Final = 2**63 - 1
REFUSAL_GAP: Final = 0.05  # as between the defaults of the two higher disk limits
EFFECTS: Final = {
    "store.disk_used_ratio_delete": "expired segments are deleted at any hour",
    "store.disk_used_ratio_force": "segments are deleted before they expire",
    "store.disk_used_ratio_refuse": "sends are refused",
}
BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")


def get_value(config: BrokerConfig, key: str) -> Any:
    return attrgetter(key)(config)


def replace_values(config: BrokerConfig, values: Mapping[str, object]) -> BrokerConfig:
    for key, value in values.items():
        section, _, field = key.partition(".")
        changed = msgspec.structs.replace(getattr(config, section), **{field: value})
        config = msgspec.structs.replace(config, **{section: changed})
    return config


def write_value(value: object) -> str:
    """Return the text that `read_value` reads as this value."""
    if isinstance(value, dict):
        entries = [f"{_quote_key(name)} = {rate}" for name, rate in sorted(value.items())]
        return f"{{ {', '.join(entries)} }}" if entries else "{}"
    if isinstance(value, tuple):
        return str(list(value))
    return str(value)


def _quote_key(name: str) -> str:
    if BARE_KEY.fullmatch(name):
        return name
    # TOML forbids one control character that JSON leaves as it is.
    return json.dumps(name, ensure_ascii=False).replace("\x7f", "\\u007f")


def write_values(config: BrokerConfig) -> dict[str, str]:
    """Return the texts of all live settings by key."""
    return {key: write_value(get_value(config, key)) for key in LIVE_KEYS}


def read_value(key: str, text: str) -> Any:
    """Read a value as a file's would be read. Raises `ValueError` with the reason."""
    section, _, field = key.partition(".")
    fields = msgspec.structs.fields(type(getattr(BrokerConfig(), section)))
    return read_setting(next(one.type for one in fields if one.name == field), text)


def read_change(config: BrokerConfig, name: LiveName, text: str) -> object:
    """Return the whole new value of a setting for an operator's text. Raises `ValueError`."""
    key = name.key
    if not text.strip():
        advice = "; 0 is no limit, and {} removes all" if key in QUOTA_KEYS else ""
        raise ValueError(f"the value is empty{advice}")
    if key in RATIO_KEYS:
        return _read_disk_limit(text)
    if key == RETENTION_KEY:
        return _read_retention(text)
    if key in QUOTA_KEYS:
        return _read_quota(config, name, text)
    value = read_value(key, text)
    if isinstance(value, tuple) and not all(0 <= hour <= 23 for hour in value):
        raise ValueError("an hour of the day is 0 to 23")
    return value


def _read_disk_limit(text: str) -> float:
    percent = Quantity.PERCENT.read(text)  # Apache's tools send 85 for 85 %.
    if not 0 < percent < 100:
        raise ValueError("a disk limit is above 0% and below 100%")
    return round(percent / 100, 9)


def _read_retention(text: str) -> int:
    advice = "write whole hours, such as 72, 36h or 7d"
    try:
        hours: int = read_value(RETENTION_KEY, text)
    except ValueError:
        raise ValueError(advice) from None
    if not 0 <= hours <= RETENTION_HOURS_MAX:
        raise ValueError(f"{advice}, from 0 to {RETENTION_HOURS_MAX}")
    return hours


def _read_quota(config: BrokerConfig, name: LiveName, text: str) -> dict[str, int]:
    """Return a quota's new table of rates, by topic or account.

    A table such as `{ orders = 100 }` replaces all entries. A single number changes only the entry
    that `name` gives, or else the default entry `*`.
    """
    is_table = text.lstrip().startswith("{")
    if name.entry and is_table:
        raise ValueError("one entry takes a number, not a table")
    rates: dict[str, int] = read_value(name.key, text)
    if not all(entry.isprintable() for entry in (name.entry, *rates)):
        raise ValueError("the name of a topic or an account has only printable characters")
    if any(rate > RATE_MAX for rate in rates.values()):
        raise ValueError(f"a rate is at most {RATE_MAX}")
    if is_table:
        return rates
    return {**get_value(config, name.key), name.entry or "*": rates["*"]}


def write_plain_change(name: LiveName, text: str) -> str:
    """Return an operator's text with plain numbers. Raises `ValueError`."""
    if name.key == RETENTION_KEY and text.strip():
        return str(_read_retention(text))
    if name.key in QUOTA_KEYS and text.strip():
        rates = read_value(name.key, text)
        return write_value(rates if text.lstrip().startswith("{") else rates["*"])
    return text


def fit_disk_limits(config: BrokerConfig, values: Mapping[str, object]) -> dict[str, float]:
    """Return the other disk limits that must move so that these values keep the three in order.

    The order is: delete expired segments <= force deletion <= refuse sends. Apache's broker accepts
    each limit alone, and `mqadmin` changes one at a time. So the limits that are not in `values`
    give way: raising one pushes those above it up, and lowering `force` pulls `delete` down.

    Lowering `refuse` never lowers `force`, because that would delete more unread messages.
    """
    delete_key, force_key, refuse_key = RATIO_KEYS
    delete, force, refuse = (get_value(replace_values(config, values), key) for key in RATIO_KEYS)
    moved: dict[str, float] = {}
    if delete > force and force_key not in values:
        moved[force_key] = force = delete
    elif delete > force and delete_key not in values:
        moved[delete_key] = force  # Above the forced limit, expired segments go anyway.
    if (force > refuse or (force_key in moved and force == refuse)) and refuse_key not in values:
        # Deletion needs room to work before sends are refused.
        moved[refuse_key] = round(min(force + REFUSAL_GAP, (1 + force) / 2), 9)
    return moved


def describe_moved_limits(config: BrokerConfig, moved: Mapping[str, float]) -> str:
    """Say what follows from `fit_disk_limits`, with Apache's names too."""
    apache_names = {one.key: name for name, one in EQUIVALENTS.items()}
    return "; ".join(
        f"{key} ({apache_names[key]}) follows from {percent_text(get_value(config, key))} to "
        f"{percent_text(ratio)}: above that, {EFFECTS[key]}"
        for key, ratio in moved.items()
    )
