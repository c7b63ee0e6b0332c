"""Reads and writes the values of live settings as text, and puts them into a configuration."""

import json
import re
from collections.abc import Mapping
from operator import attrgetter
from typing import Any, Final

import msgspec

from broker_trio.broker.config import BrokerConfig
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
    return read_setting(field, next(one.type for one in fields if one.name == field), text)


def read_change(config: BrokerConfig, name: LiveName, text: str) -> object:
    """Return the whole new value of a setting for an operator's text. Raises `ValueError`."""
    key = name.key
    if not text.strip():
        advice = "; 0 is no limit, and {} removes all" if key in QUOTA_KEYS else ""
        raise ValueError(f"the value is empty{advice}")
    if key in RATIO_KEYS:
        return _read_ratio(text)
    if key == RETENTION_KEY:
        return _read_retention(text)
    if key in QUOTA_KEYS:
        return _read_quota(config, name, text)
    value = read_value(key, text)
    if isinstance(value, tuple) and not all(0 <= hour <= 23 for hour in value):
        raise ValueError("an hour of the day is 0 to 23")
    return value


def _read_ratio(text: str) -> float:
    """Apache's settings are in percent, and ours are shares, so both are accepted."""
    try:
        number = float(text.strip().removesuffix("%"))
    except ValueError:
        raise ValueError("write a share of the disk, such as 85% or 0.85") from None
    return round(number / 100, 9) if "%" in text or number >= 1 else number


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
    """A single number in place of a table would silently drop the entries that are there."""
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


def list_restart_keys(started: BrokerConfig, wanted: BrokerConfig) -> list[str]:
    """Return the keys that differ and are not live."""
    differing = _list_differences(started, wanted, "")
    return [key for key in differing if key not in LIVE_KEYS]


def _list_differences(one: object, other: object, key: str) -> list[str]:
    if not isinstance(one, msgspec.Struct) or type(one) is not type(other):
        return [] if one == other else [key]
    keys = []
    for field in one.__struct_fields__:
        inner = f"{key}.{field}" if key else field
        keys += _list_differences(getattr(one, field), getattr(other, field), inner)
    return keys
