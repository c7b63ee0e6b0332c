"""Lists where our values of RocketMQ's own metrics differ from those of Apache's broker, and why.

tests/interop/test_exposed.py sends the same traffic through both brokers and compares their
metrics. It fails for a difference that is not listed here, and for an entry that does not occur.
The manual's page on metrics shows each `why`.
"""

from typing import Final, NamedTuple


class Difference(NamedTuple):
    """Series that only one of the two brokers has, by metric name and some of their labels."""

    families: str  # a shell pattern for metric names, or several with `|` between them
    made_by: str  # "ours" or "apache"
    labels: dict[str, str]
    why: str


IN: Final = "rocketmq_messages_in_total|rocketmq_throughput_in_total|rocketmq_message_size"
OUT: Final = "rocketmq_messages_out_total|rocketmq_throughput_out_total"
LAG: Final = "rocketmq_consumer_*_messages|rocketmq_consumer_*_latency_milliseconds"
DELAYED: Final = {"topic": "SCHEDULE_TOPIC_XXXX"}
ONCE: Final = "A delayed message is counted once, for its own topic, when it is sent. RocketMQ counts it in and out for `SCHEDULE_TOPIC_XXXX`, and again when it is delivered."  # fmt: skip

# Label values such as `orders`, `idle` and `readers` are topics and groups of that test's traffic.
DIFFERENCES: Final = (
    Difference(IN, "apache", DELAYED, ONCE),
    Difference(OUT, "apache", DELAYED, ONCE),
    Difference(
        IN, "apache", {"message_type": "fifo", "topic": "orders"},
        "`message_type` is `delay` for a delayed message, `fifo` if the topic's `message.type` says so, and otherwise `normal`. RocketMQ looks for a sharding key in every message.",
    ),
    Difference(
        LAG, "apache", {"consumer_group": "idle"},
        "Lag is reported for each topic in which a group has an offset, whether or not the group is connected. A subscription without an offset has a lag while messages wait, but no age. RocketMQ reports both for the subscriptions of connected groups.",
    ),
    Difference(
        LAG, "ours", {"topic": "%RETRY%readers"},
        "A group's retries have a lag series of their own, with `is_retry=\"true\"`. RocketMQ reports it for POP consumers only.",
    ),
    Difference(
        "rocketmq_rpc_latency_milliseconds", "apache", {"request_code": "9999"},
        "Unsupported request codes share the label value `unknown`, because a peer can send any number.",
    ),
    Difference(
        "rocketmq_rpc_latency_milliseconds", "ours", {"request_code": "unknown"},
        "Unsupported request codes share the label value `unknown`, because a peer can send any number.",
    ),
    Difference(
        "rocketmq_timer_dequeue_lag|rocketmq_timer_enqueue_latency_milliseconds|rocketmq_timer_message_snapshot", "apache", {},
        "Three gauges of RocketMQ's timer wheel are absent. `rocketmq_timing_messages` counts the pending timers.",
    ),
    Difference("rocketmq_pop_*", "apache", {}, "The `rocketmq_pop_*` metrics are absent. `brokertrio_pop_leases` counts the reservations of POP consumers."),
)  # fmt: skip
