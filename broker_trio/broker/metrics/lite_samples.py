"""Turns the state of the store's index of lite topics into metric samples.

A broker may have millions of lite topics, so series are labelled only by their parent topic.
"""

from collections.abc import Iterator

from broker_trio.broker.lite.parents import LiteParents
from broker_trio.broker.produce.waiting_sends import WaitingSends
from broker_trio.metrics.collector import Sample, sample
from broker_trio.store.lite.index import LiteIndex


def lite_index_samples(
    index: LiteIndex,
    parents: LiteParents,
    sends: WaitingSends,
    topics_max: int,
    *,
    is_master: bool,
) -> Iterator[Sample]:
    """Yield the index's metrics. Only the master counts lite topics, so a pair counts once."""
    if not index.is_started:
        return
    for parent in index.parents():
        totals = index.totals(parent)
        if is_master and totals is not None:
            yield sample("brokertrio_lite_topics", totals.count, parent)
    for parent, expired in list(parents.expired.items()):
        yield sample("brokertrio_lite_topics_expired_total", expired.names, parent)
        yield sample("brokertrio_lite_expired_unread_messages_total", expired.unread, parent)
    yield sample("brokertrio_lite_topics_used_ratio", index.count / max(topics_max, 1))
    yield sample("brokertrio_lite_waiting_sends", sends.lite_count)
    yield sample("brokertrio_lite_index_behind_bytes", index.behind_bytes)
    yield sample("brokertrio_lite_index_events_total", index.rebuild_count, "rebuilt")
    yield sample("brokertrio_lite_index_events_total", index.unreadable_count, "unreadable")
