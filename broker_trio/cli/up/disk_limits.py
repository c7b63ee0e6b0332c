"""Chooses the disk limits of the brokers of `up`, so that they work on a nearly full disk.

A broker's limits are shares of its file system, which on a server it has for itself. A developer's
disk may be 95 % full of other files, and still have many gigabytes free.
"""

from collections.abc import Mapping
from typing import Final

from broker_trio.cli.up.plan import SETTING
from broker_trio.runtime.seams import Usage
from broker_trio.store.config import StoreConfig

LIMITS: Final = ("disk_used_ratio_delete", "disk_used_ratio_force", "disk_used_ratio_refuse")


def choose_disk_limits(usage: Usage, environ: Mapping[str, str]) -> dict[str, float]:
    """The settings of `[store]` that apply the default limits to the space that is free now.

    There are none if the disk is below all default limits, or the environment sets a limit.
    """
    defaults: dict[str, float] = {key: getattr(StoreConfig(), key) for key in LIMITS}
    used = 1 - usage.free / usage.total if usage.total else 0.0
    is_chosen = any(f"{SETTING}STORE__{key.upper()}" in environ for key in LIMITS)
    if is_chosen or used <= min(defaults.values()) or usage.free == 0:
        return {}
    return {key: used + share * (1 - used) for key, share in defaults.items()}
