"""Translates the settings of Apache's broker to ours and back, and compares two brokers' settings.

One table serves GET_BROKER_CONFIG, the conversion of a `broker.conf`, the plan of a promotion and
the comparison before it.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from typing import Any, Final, NamedTuple

from broker_trio.model.message import DELAY_LEVELS_MAX
from broker_trio.model.pair import SettingDifference
from broker_trio.model.parse.words import read_list

_LEVEL_UNITS_S: Final = {"d": 86_400, "h": 3_600, "m": 60, "s": 1}
_LEVEL: Final = re.compile(r"(\d{1,9})([dhms])")
_UNIT_BYTES: Final = 20  # of one entry in a consume queue
VALUE_CHARS_MAX: Final = 2_000  # of a peer's value that is reported


def read_levels(text: str) -> tuple[int, ...]:
    """The seconds of each level in a value of `messageDelayLevel`. Raises `ValueError`."""
    found = [_LEVEL.fullmatch(word) for word in text.split()]
    if not 0 < len(found) <= DELAY_LEVELS_MAX or not all(found):
        raise ValueError(f"{text[:200]!r} is not 1 to {DELAY_LEVELS_MAX} delays like 5s 10m 2h 1d")
    return tuple(int(level[1]) * _LEVEL_UNITS_S[level[2]] for level in found if level)


def levels_text(seconds: Iterable[int]) -> str:
    """The value of `messageDelayLevel` for these delays."""
    return " ".join(map(_level_text, seconds))


def _level_text(delay_s: int) -> str:
    unit, size = next(pair for pair in _LEVEL_UNITS_S.items() if delay_s % pair[1] == 0)
    return f"{delay_s // size}{unit}"


def _read_number(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ValueError("it is not a whole number; write only digits, without a unit") from None


class ValueForm(NamedTuple):
    """Converts Apache's text to our value, which may raise `ValueError`, and back."""

    read: Callable[[str], Any]
    write: Callable[[Any], str] = str


TEXT: Final = ValueForm(str)
NUMBER: Final = ValueForm(_read_number)
SWITCH: Final = ValueForm(lambda text: text.lower() == "true", lambda on: str(on).lower())
PERCENT: Final = ValueForm(
    lambda text: _read_number(text) / 100, lambda ratio: str(round(ratio * 100))
)
UNITS: Final = ValueForm(
    lambda text: -(-_read_number(text) // _UNIT_BYTES), lambda n: str(n * _UNIT_BYTES)
)
HOURS: Final = ValueForm(
    lambda text: tuple(map(_read_number, read_list(text))),
    lambda hours: ";".join(f"{h:02}" for h in hours),
)


class Equivalent(NamedTuple):
    """Our key for a setting. `protects`: a greater value keeps messages safer or longer."""

    key: str
    form: ValueForm = NUMBER
    protects: bool = False


OF_THE_PROCESS: Final = {
    "brokerClusterName": Equivalent("cluster_name", TEXT),
    "brokerName": Equivalent("broker_name", TEXT),
    "namesrvAddr": Equivalent("nameservers", ValueForm(read_list, ";".join)),
    "registerNameServerPeriod": Equivalent(
        "register_interval_s",
        ValueForm(
            lambda text: min(max(_read_number(text) // 1_000, 10), 60), lambda s: str(s * 1_000)
        ),
    ),
    "slaveTimeout": Equivalent("replication.slave_timeout_ms"),
    "storePathRootDir": Equivalent("data", TEXT),
}
"""These may differ between a broker and the one that replaces it."""

COMPARED: Final = {
    "autoCreateSubscriptionGroup": Equivalent("topics.auto_create_subscription_group", SWITCH),
    "autoCreateTopicEnable": Equivalent("topics.auto_create_topic_enable", SWITCH),
    "defaultTopicQueueNums": Equivalent("topics.default_topic_queue_nums"),
    "deleteWhen": Equivalent("store.delete_when_hours", HOURS),
    "diskMaxUsedSpaceRatio": Equivalent("store.disk_used_ratio_delete", PERCENT),
    "diskSpaceCleanForciblyRatio": Equivalent("store.disk_used_ratio_force", PERCENT, True),
    "diskSpaceWarningLevelRatio": Equivalent("store.disk_used_ratio_refuse", PERCENT),
    "fileReservedTime": Equivalent("store.retention_hours", protects=True),
    "flushConsumerOffsetInterval": Equivalent("pull.offsets_persist_interval_ms"),
    "flushDiskType": Equivalent("store.flush_disk_type", TEXT, True),  # SYNC sorts after ASYNC
    "flushIntervalCommitLog": Equivalent("store.flush_interval_ms"),
    "flushIntervalConsumeQueue": Equivalent("store.queue_flush_interval_ms"),
    "litePullMessageEnable": Equivalent("pull.lite_pull_enable", SWITCH),
    "longPollingEnable": Equivalent("pull.long_polling_enable", SWITCH),
    "mappedFileSizeCommitLog": Equivalent("store.commit_log_segment_bytes"),
    "mappedFileSizeConsumeQueue": Equivalent("store.consume_queue_segment_units", UNITS),
    "maxHashSlotNum": Equivalent("store.index_slots"),
    "maxIndexNum": Equivalent("store.index_items"),
    "maxMessageSize": Equivalent("store.message_size_max"),
    "maxTransferBytesOnMessageInDisk": Equivalent("store.pull_bytes_cold_max"),
    "maxTransferBytesOnMessageInMemory": Equivalent("store.pull_bytes_hot_max"),
    "maxTransferCountOnMessageInDisk": Equivalent("store.pull_count_cold_max"),
    "maxTransferCountOnMessageInMemory": Equivalent("store.pull_count_hot_max"),
    "messageDelayLevel": Equivalent("store.delay_levels_s", ValueForm(read_levels, levels_text)),
    "regionId": Equivalent("region_id", TEXT),
    "syncFlushTimeout": Equivalent("store.flush_timeout_ms"),
    "timerMaxDelaySec": Equivalent("timers.delay_s_max"),
    "traceOn": Equivalent("trace_on", SWITCH),
    "transactionCheckInterval": Equivalent("transactions.check_interval_ms"),
    "transactionCheckMax": Equivalent("transactions.checks_max"),
    "transactionTimeOut": Equivalent("transactions.timeout_ms"),
}
EQUIVALENTS: Final = OF_THE_PROCESS | COMPARED


class Feature(NamedTuple):
    """The value that switches a feature of Apache's on, and our key for it, if we have it."""

    value: str = "true"
    key: str = ""
    protects: bool = False
    shown_as: str = ""  # the name under which our broker shows it, if that is another


FEATURES: Final = {
    "aclEnable": Feature(key="auth.mode", shown_as="authenticationEnabled"),
    "authenticationEnabled": Feature(key="auth.mode"),
    "brokerRole": Feature("SYNC_MASTER", "replication.mode", protects=True),
    "cleanFileForciblyEnable": Feature("false", protects=True),
    "enableConsumeQueueExt": Feature(),
    "enableLmq": Feature(),
    "rejectTransactionMessage": Feature(),
}


NEAREST_KEYS: Final = {
    "bindAddress": "listen",
    "brokerIP1": "listen",
    "listenPort": "listen",
    "haListenPort": "replication.listen",
}
"""Our keys for settings that we have in another form."""


def our_key(name: str) -> str:
    """Our dotted key for a setting of Apache's; empty if there is none."""
    if name in EQUIVALENTS:
        return EQUIVALENTS[name].key
    if name in FEATURES:
        return FEATURES[name].key
    return NEAREST_KEYS.get(name, "")


def apache_texts(config: object) -> dict[str, str]:
    """The values of a broker's configuration under Apache's names."""
    return {name: e.form.write(attrgetter(e.key)(config)) for name, e in EQUIVALENTS.items()}


def setting_differences(
    apache: Mapping[str, str], ours: Mapping[str, str]
) -> list[SettingDifference]:
    """Compare two responses to GET_BROKER_CONFIG.

    A setting in `COMPARED` differs if both responses have it, with unequal values. One of the
    `FEATURES` differs only if it is on at Apache's broker and not at ours. A difference is marked
    as weaker if the setting `protects` messages, and ours is lower or off, or either is unreadable.
    """
    found = []
    for name, (key, form, protects) in COMPARED.items():
        if name not in apache or name not in ours:
            continue
        try:
            theirs, own = form.read(apache[name]), form.read(ours[name])
            is_equal = theirs == own
            is_weaker = protects and own < theirs
        except ValueError:  # an unreadable value is reported as a difference
            is_equal = False
            is_weaker = protects
        if not is_equal:
            value = apache[name][:VALUE_CHARS_MAX]
            found.append(SettingDifference(name, value, ours[name], key, is_weaker))
    for name, (value, key, protects, shown_as) in FEATURES.items():
        own = ours.get(shown_as or name, "")
        if apache.get(name) == value != own:
            found.append(SettingDifference(name, value, own, key, protects))
    return found
