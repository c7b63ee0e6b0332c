"""Turns the report on a store's integrity into samples, also while the store is recovered."""

from collections.abc import Iterator

from broker_trio.metrics.collector import Sample, sample
from broker_trio.store.store import Store


def integrity_samples(store: Store) -> Iterator[Sample]:
    report = store.integrity.report()
    if not report.since_ms:
        return  # The findings are not loaded yet.
    # Some damage has no range in the log, such as a table that the last scrub could not rewrite.
    has_other_damage = bool(store.progress.obstacle) or (
        report.last is not None and report.last.left_damage
    )
    yield sample("brokertrio_store_damaged_ranges", max(len(report.damaged), int(has_other_damage)))
    yield sample("brokertrio_store_start_blocked", float(bool(store.progress.obstacle)))
    yield sample(
        "brokertrio_store_single_copy_bytes",
        report.behind_bytes + sum(one.size for one in report.damaged),
    )
    yield sample("brokertrio_store_verified_timestamp_seconds", report.verified_ms / 1_000)
    yield sample("brokertrio_store_overdue_timestamp_seconds", report.overdue_ms / 1_000)
    yield sample("brokertrio_store_repairs_total", report.repaired_count)
    yield sample("brokertrio_store_repaired_timestamp_seconds", report.repaired_ms / 1_000)
    yield sample("brokertrio_store_lost_messages_total", report.lost_count)
    yield sample("brokertrio_store_lost_timestamp_seconds", report.lost_ms / 1_000)
