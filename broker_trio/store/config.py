"""Defines the settings of the store: the section `[store]` of a broker's configuration file.

Sizes and times default to those of Apache's broker wherever an operator would compare the two.
The modes do not: by default an acknowledged message is on disk, and a full disk refuses sends.
"""

from typing import Final, Literal

import msgspec

from broker_trio.model.settings.units import (
    ByteRate,
    Bytes,
    Hours,
    Milliseconds,
    Ratio,
    WholeSeconds,
)

KIB: Final = 1 << 10
MIB: Final = 1 << 20
GIB: Final = 1 << 30


class StoreConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The message store. `flush_disk_type` decides whether SEND_OK waits for the disk."""

    flush_disk_type: Literal["ASYNC_FLUSH", "SYNC_FLUSH"] = "SYNC_FLUSH"
    commit_log_segment_bytes: Bytes = GIB  # the size of a commit log file
    consume_queue_segment_units: int = 300_000  # entries in a consume queue file
    index_slots: int = 5_000_000  # hash slots in a key index file
    index_items: int = 20_000_000  # keys in a key index file
    message_size_max: Bytes = 4 * MIB  # the largest message, in bytes
    flush_interval_ms: Milliseconds = 500  # ASYNC_FLUSH: time between fsyncs of the commit log
    # SYNC_FLUSH: how long a send waits for its fsync before it gets an error
    flush_timeout_ms: Milliseconds = 5_000
    queue_flush_interval_ms: Milliseconds = 1_000  # time between flushes of the consume queues
    # the key index is flushed once in this number of consume queue flushes
    index_flush_rounds: int = 5
    # time between checkpoints, from which recovery starts
    checkpoint_interval_ms: Milliseconds = 1_000
    # limit of bytes that are written but not yet fsynced; senders are slowed from 60 % of it
    unflushed_bytes_max: Bytes = 256 * MIB
    reserve_bytes: Bytes = 16 * MIB  # space allocated ahead of the log's end
    retention_hours: Hours = 72  # how long messages are kept if nobody waits for them
    delete_when_hours: tuple[int, ...] = (4,)  # local hours in which expired segments are deleted
    # disk usage above which expired segments are deleted at any hour
    disk_used_ratio_delete: Ratio = 0.75
    # disk usage above which the oldest segments are deleted before they expire
    disk_used_ratio_force: Ratio = 0.85
    disk_used_ratio_refuse: Ratio = 0.90  # disk usage above which sends are refused
    # whether age and a full disk delete what somebody waits for, or a full disk refuses sends
    when_disk_full: Literal["delete", "refuse"] = "refuse"
    retention_interval_ms: Milliseconds = 10_000  # time between checks for expired segments
    pull_bytes_hot_max: Bytes = 256 * KIB  # bytes in a pull response
    pull_count_hot_max: int = 32  # messages in a pull response
    pull_bytes_cold_max: Bytes = 64 * KIB  # bytes read from the device at a time
    pull_count_cold_max: int = 8  # messages read from the device at a time
    pull_scan_units_max: int = 800  # messages that one pull tests against its filter
    query_count_max: int = 64  # results of a query by key
    lite_topics_max: int = 10_000_000  # beyond it, sends to new lite topics are refused
    # time between background checks of the store for damage (scrubs); 0 = never
    scrub_interval_s: WholeSeconds = 86_400
    scrub_bytes_per_s: ByteRate = 16 * MIB  # the highest read rate of a scrub
    # the delay of each level, like Apache's messageDelayLevel; empty = its levels from 1s to 2h
    delay_levels_s: tuple[WholeSeconds, ...] = ()


def list_stricter_keys(before: StoreConfig, after: StoreConfig) -> list[str]:
    """Return the settings whose change may delete messages that `before` would keep."""
    # Without an hour of deletion, expired segments stay while the disk has room.
    kept_expired = not before.delete_when_hours
    is_stricter = {
        "retention_hours": after.retention_hours < before.retention_hours,
        "when_disk_full": before.when_disk_full == "refuse" and after.when_disk_full != "refuse",
        "delete_when_hours": kept_expired and bool(after.delete_when_hours),
        "disk_used_ratio_force": after.disk_used_ratio_force < before.disk_used_ratio_force,
        "disk_used_ratio_delete": (
            kept_expired and after.disk_used_ratio_delete < before.disk_used_ratio_delete
        ),
    }
    return [key for key, applies in is_stricter.items() if applies]


TINY: Final = StoreConfig(
    flush_disk_type="ASYNC_FLUSH",
    when_disk_full="delete",
    commit_log_segment_bytes=4 * KIB,
    consume_queue_segment_units=8,
    index_flush_rounds=1,
    index_slots=16,
    index_items=32,
    message_size_max=2 * KIB,
    reserve_bytes=KIB,
    unflushed_bytes_max=64 * KIB,
)
"""Settings for tests: files so small that every test fills several of them."""
