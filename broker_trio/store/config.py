"""Defines the settings of the store: section `[store]` of a broker's file. Names have the units.

Sizes and times default to those of Apache's broker wherever an operator would compare the two.
"""

from typing import Final, Literal

import msgspec

from broker_trio.model.settings.since import Since010, Since08, Since09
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
    """The settings. `flush_disk_type` decides whether SEND_OK means that a message is on disk."""

    flush_disk_type: Literal["ASYNC_FLUSH", "SYNC_FLUSH"] = "ASYNC_FLUSH"
    commit_log_segment_bytes: Bytes = GIB  # the size of a commit log file
    consume_queue_segment_units: int = 300_000  # entries in a consume queue file
    index_slots: int = 5_000_000  # hash slots in a key index file
    index_items: int = 20_000_000  # keys in a key index file
    message_size_max: Bytes = 4 * MIB  # the largest message, in bytes
    flush_interval_ms: Milliseconds = 500  # ASYNC_FLUSH: between two fsyncs of the commit log
    flush_timeout_ms: Milliseconds = 5_000  # SYNC_FLUSH: then the response is FLUSH_DISK_TIMEOUT
    queue_flush_interval_ms: Milliseconds = 1_000  # between two flushes of the consume queues
    index_flush_rounds: int = 5  # flushes of the queues for each flush of the index
    checkpoint_interval_ms: Milliseconds = 1_000  # between two checkpoints, where recovery starts
    unflushed_bytes_max: Bytes = 256 * MIB  # bytes not on disk; senders are slowed from 60 % on
    reserve_bytes: Bytes = 16 * MIB  # space allocated ahead of the log's end
    retention_hours: Hours = 72  # how long messages are kept, consumed or not
    delete_when_hours: tuple[int, ...] = (4,)  # local hours in which expired segments are deleted
    disk_used_ratio_delete: Ratio = 0.75  # delete expired segments at any hour
    disk_used_ratio_force: Ratio = 0.85  # delete the oldest whatever their age
    disk_used_ratio_refuse: Ratio = 0.90  # refuse sends
    when_disk_full: Since09[Literal["delete", "refuse"]] = "delete"  # refuse: keep unread messages
    retention_interval_ms: Milliseconds = 10_000  # between two checks for expired segments
    pull_bytes_hot_max: Bytes = 256 * KIB  # bytes of a response, in memory or not
    pull_count_hot_max: int = 32  # messages in a pull response
    pull_bytes_cold_max: Bytes = 64 * KIB  # bytes read from the device at a time
    pull_count_cold_max: int = 8  # messages read from the device at a time
    pull_scan_units_max: int = 800  # messages that one pull tests against its filter
    query_count_max: int = 64  # results of a query by key
    lite_topics_max: Since09[int] = 10_000_000  # beyond it, sends to new lite topics are refused
    scrub_interval_s: Since010[WholeSeconds] = 86_400  # between passes of the scrubber; 0 = none
    scrub_bytes_per_s: Since010[ByteRate] = 16 * MIB  # the scrubber's highest rate
    delay_levels_s: Since08[tuple[WholeSeconds, ...]] = ()  # messageDelayLevel; empty = 1s … 2h


TINY: Final = StoreConfig(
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
