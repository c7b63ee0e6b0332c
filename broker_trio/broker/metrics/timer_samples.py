"""Shows the timers in a scrape and in the broker's runtime information."""

from collections.abc import Iterator

from broker_trio.broker.metrics.samples import LOCAL
from broker_trio.broker.timers.service import TimerService
from broker_trio.metrics.collector import Sample, sample


def timer_samples(timers: TimerService, pending_max: int) -> Iterator[Sample]:
    """Yield the timers' metrics. A slave reports none as pending or late, so a pair counts once."""
    pending = timers.tracker.pending
    is_master = timers.role.is_master()
    yield sample("rocketmq_timer_enqueue_lag", timers.tracker.behind, *LOCAL)
    yield sample("rocketmq_timer_dequeue_latency_milliseconds", timers.late_ms * is_master, *LOCAL)
    yield sample("brokertrio_timers_used_ratio", pending.count / pending_max * is_master)
    for topic, count in list(pending.by_topic.items()):
        if topic and count and is_master:
            yield sample("rocketmq_timing_messages", count, *LOCAL, topic)
    for name, counts in (
        ("rocketmq_timer_enqueue_total", timers.stored),
        ("rocketmq_timer_dequeue_total", timers.delivered),
        ("brokertrio_timer_events_total", timers.events),
    ):
        for label, count in list(counts.items()):
            yield sample(name, count, label)


def timer_runtime(timers: TimerService) -> dict[str, str]:
    """Return the values of GET_BROKER_RUNTIME_INFO (28)."""
    return {
        "timerReadBehind": str(timers.late_ms // 1_000),
        "timerOffsetBehind": str(timers.tracker.behind),
        "timerCongestNum": str(timers.tracker.pending.messages),
    }
