"""Compares two versions of a server's settings."""

from operator import attrgetter
from typing import Final

import msgspec

from broker_trio.model.settings.live import FOLLOWED_KEYS, LIVE_KEYS

# `witness.new` counts only at the very first start.
NO_RESTART_KEYS: Final = frozenset((*LIVE_KEYS, *FOLLOWED_KEYS, "witness.new"))
PEER_KEY: Final = "replication.peer"


def list_differences(one: object, other: object, key: str = "") -> list[str]:
    """Return the keys that differ, such as `store.retention_hours`."""
    if not isinstance(one, msgspec.Struct) or type(one) is not type(other):
        return [] if one == other else [key]
    keys = []
    for field in one.__struct_fields__:
        inner = f"{key}.{field}" if key else field
        keys += list_differences(getattr(one, field), getattr(other, field), inner)
    return keys


def list_restart_keys(started: msgspec.Struct, wanted: msgspec.Struct) -> list[str]:
    """Return the keys that differ, and that only a restart applies."""
    differing = list_differences(started, wanted)
    keys = [key for key in differing if key not in NO_RESTART_KEYS]
    # A broker joins or leaves a pair only at its start.
    if PEER_KEY in differing and not all(map(attrgetter(PEER_KEY), (started, wanted))):
        keys.append(PEER_KEY)
    return keys
