"""Names the settings of a broker that change while it runs, and stay changed after a restart.

Each may be written as its dotted key, without the section, or as Apache's name:

    store.retention_hours     retention_hours     fileReservedTime

One entry of a quota has its name behind the key: `quotas.topic_bytes_per_s.clicks`.
"""

import difflib
import re
from typing import Final, NamedTuple

from broker_trio.model.settings.apache import our_key

# Every server takes these from its own file while it runs, and from no request.
FOLLOWED_KEYS: Final = ("nameservers", "replication.peer", "replication.others", "witness.others")
RETENTION_KEY: Final = "store.retention_hours"
RATIO_KEYS: Final = (
    "store.disk_used_ratio_delete",
    "store.disk_used_ratio_force",
    "store.disk_used_ratio_refuse",
)
QUOTA_KEYS: Final = (
    "quotas.account_messages_per_s",
    "quotas.account_bytes_per_s",
    "quotas.topic_messages_per_s",
    "quotas.topic_bytes_per_s",
)
LIVE_KEYS: Final = (
    RETENTION_KEY,
    "store.delete_when_hours",
    *RATIO_KEYS,
    "store.when_disk_full",
    *QUOTA_KEYS,
)


class LiveName(NamedTuple):
    """A live setting's key, and for one entry of a quota its account or topic."""

    key: str
    entry: str = ""


def find_live_name(name: str) -> LiveName | None:
    """Return the live setting that `name` spells, or None if there is none."""
    name = our_key(name) or name
    for key in LIVE_KEYS:
        for spelling in (key, key.partition(".")[2]):
            if name == spelling:
                return LiveName(key)
            if key in QUOTA_KEYS and name.startswith(f"{spelling}."):
                entry = name.removeprefix(f"{spelling}.").strip('"')
                return LiveName(key, entry) if entry else None
    return None


def suggest_live_names(name: str) -> list[str]:
    """Return the live settings that an unknown name may mean: `retention` is `retention_hours`."""
    keys = [key.partition(".")[2] for key in LIVE_KEYS]
    written = re.sub(r"(?<=[a-z])(?=[A-Z])|-", "_", name).lower()
    written = re.sub(r"^(broker_|store\.|quotas\.)", "", written).partition(".")[0]
    words = set(written.split("_"))
    with_all_words = [key for key in keys if words <= set(key.split("_"))]
    return with_all_words or difflib.get_close_matches(written, keys, n=1, cutoff=0.7)
