"""Reports a slave of an Apache master in the metrics of pairs, so the same panels show it."""

from collections.abc import Iterator

from broker_trio.broker.apache.follower import ApacheFollower
from broker_trio.metrics.collector import Sample, sample


def classic_samples(classic: ApacheFollower, now: float) -> Iterator[Sample]:
    """Yield the slave's counters, and its lag until it is promoted. `now` is monotonic."""
    yield sample("brokertrio_master", float(classic.is_master))
    yield sample("brokertrio_may_write", float(classic.is_master))
    watch = classic.slave.watch
    replica = str(classic.service.broker_id)
    yield sample("brokertrio_replication_transferred_bytes_total", watch.bytes_received, "received")
    yield sample("brokertrio_replication_attached_total", watch.sessions)
    yield sample("brokertrio_replication_cut_bytes_total", watch.cut_bytes)
    yield sample("brokertrio_replication_sends_refused_total", classic.refused, "role")
    if classic.is_master:
        return
    yield sample("brokertrio_replication_source_connected", float(watch.following))
    if not watch.following:
        return  # the master's log end is unknown
    lacks = classic.lacks
    yield sample("brokertrio_replication_lag_bytes", lacks, replica)
    if watch.caught_up_at > float("-inf"):
        behind_s = now - watch.caught_up_at if lacks else 0.0
        yield sample("brokertrio_replication_lag_seconds", behind_s, replica)
