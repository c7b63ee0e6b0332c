"""Provides our metrics under the names of rocketmq-exporter, for dashboards that use those.

Apache's rocketmq-exporter has 89 metric names (in its class RMQMetricsCollector). Each is either in
`EXPORTED`, with a query that derives it from our metrics, or in `OMITTED`, with the reason why it
cannot be derived. A test has its own list of all 89.

`python -m grafana.src` writes `EXPORTED` as Prometheus recording rules to
grafana/rules/compat_exporter.yml. Their names lack the usual colon on purpose, because they imitate
raw metrics. `brokeruntime` is the exporter's prefix for a broker's runtime statistics, and `pmdt`
its name for the distribution of the time that sends take.
"""

from typing import Final

from broker_trio.runtime.histogram import PUT_SECONDS
from grafana.src.recording import RecordingRule
from grafana.src.scrapes import last_minute

BROKER: Final = ("cluster", "broker")
TOPIC: Final = (*BROKER, "topic")
GROUP: Final = (*TOPIC, "group")
RUNTIME: Final = (*BROKER, "brokerIP")
PLAIN: Final = 'topic!~"%(RETRY|DLQ)%.+"'
"""Leaves out the topics of retries and dead letters, for which the exporter has other metrics."""
PUTS: Final = "brokertrio_store_put_duration_seconds_bucket"
PMDT: Final = (
    ("0ms", 0.0, 0.001), ("0to10ms", 0.001, 0.01), ("10to50ms", 0.01, 0.05),
    ("50to100ms", 0.05, 0.1), ("100to200ms", 0.1, 0.2), ("200to500ms", 0.2, 0.5),
    ("500to1s", 0.5, 1.0), ("1to2s", 1.0, 2.0), ("2to3s", 2.0, 3.0), ("3to4s", 3.0, 4.0),
    ("4to5s", 4.0, 5.0), ("5to10s", 5.0, 10.0), ("10stomore", 10.0, 0.0),
)  # fmt: skip
"""The exporter's buckets of send latency: name, lower and upper bound in seconds (0.0: none)."""


def _rename_labels(expr: str) -> str:
    """Our labels under the exporter's names."""
    for new, old in (("broker", "node_id"), ("brokerIP", "instance"), ("group", "consumer_group")):
        expr = f'label_replace({expr}, "{new}", "$1", "{old}", "(.+)")'
    return expr


def _rule(name: str, how: str, labels: tuple[str, ...], expr: str) -> RecordingRule:
    return RecordingRule(
        f"rocketmq_{name}", f"{how} by ({', '.join(labels)}) ({_rename_labels(expr)})", labels
    )


def _runtime(name: str, expr: str) -> RecordingRule:
    return _rule(f"brokeruntime_{name}", "max", RUNTIME, expr)


def _pmdt(name: str, above_s: float, up_to_s: float) -> RecordingRule:
    """Count the last minute's sends within these bounds, from our cumulative histogram buckets."""
    assert {above_s, up_to_s} <= {0.0, *PUT_SECONDS}
    upper, lower = (
        "60 * " + last_minute(f'{PUTS}{{le="{bound or "+Inf"}"}}') for bound in (up_to_s, above_s)
    )
    return _runtime(f"pmdt_{name}", f"{upper} - ignoring (le) {lower}" if above_s else upper)


def _latency(name: str, share: float) -> RecordingRule:
    of = "cluster, node_id, instance, le"
    return _runtime(name, f"1000 * histogram_quantile({share}, sum by ({of}) {last_minute(PUTS)})")


def _disk(end: str, area: str) -> str:
    return f'brokertrio_store_filesystem_{end}_bytes{{area="{area}"}}'


def _query_used_share(area: str) -> str:
    return f"1 - {_disk('avail', area)} / {_disk('size', area)}"


EXPORTED: Final = (
    _rule("broker_tps", "sum", BROKER, last_minute("rocketmq_messages_in_total")),
    _rule("broker_qps", "sum", BROKER, last_minute("rocketmq_messages_out_total")),
    _rule("broker_commitlog_diff", "max", BROKER, "brokertrio_replication_lag_bytes"),
    _rule("producer_count", "sum", BROKER, "rocketmq_producer_connections"),
    _rule("producer_tps", "sum", TOPIC, last_minute(f"rocketmq_messages_in_total{{{PLAIN}}}")),
    _rule("producer_message_size", "sum", TOPIC, last_minute(f"rocketmq_throughput_in_total{{{PLAIN}}}")),
    _rule("producer_offset", "max", TOPIC, f"brokertrio_topic_offset{{{PLAIN}}}"),
    _rule("topic_retry_offset", "max", TOPIC, 'brokertrio_topic_offset{topic=~"%RETRY%.+"}'),
    _rule("topic_dlq_offset", "max", (*BROKER, "group"), 'label_replace(brokertrio_topic_offset{topic=~"%DLQ%.+"}, "consumer_group", "$1", "topic", "%DLQ%(.+)")'),
    _rule("consumer_tps", "sum", GROUP, last_minute(f"rocketmq_messages_out_total{{{PLAIN}}}")),
    _rule("consumer_message_size", "sum", GROUP, last_minute(f"rocketmq_throughput_out_total{{{PLAIN}}}")),
    _rule("consumer_offset", "max", GROUP, "brokertrio_consumer_offset"),
    _rule("group_get_latency_by_storetime", "max", GROUP, "1000 * broker:rocketmq_consumer_lag:seconds"),
    _rule("group_diff", "sum", ("cluster", "topic", "group"), f"group:rocketmq_consumer_lag:messages{{{PLAIN}}}"),
    _rule("group_retrydiff", "sum", ("cluster", "topic", "group"), 'group:rocketmq_consumer_lag:messages{topic=~"%RETRY%.+"}'),
    _rule("group_count", "max", ("cluster", "group"), "sum by (cluster, instance, consumer_group) (rocketmq_consumer_connections)"),
    _runtime("commitlog_disk_ratio", _query_used_share("commitlog")),
    _runtime("consumequeue_disk_ratio", _query_used_share("queues")),
    _runtime("commitlogdir_capacity_total", _disk("size", "commitlog")),
    _runtime("commitlogdir_capacity_free", _disk("avail", "commitlog")),
    _runtime("commitlog_minoffset", 'brokertrio_commitlog_offset_bytes{end="min"}'),
    _runtime("commitlog_maxoffset", 'brokertrio_commitlog_offset_bytes{end="max"}'),
    _runtime("earliest_message_timestamp", "1000 * time() - rocketmq_storage_message_reserve_time_milliseconds"),
    _runtime("dispatch_behind_bytes", "rocketmq_storage_dispatch_behind_bytes"),
    _runtime("remain_howmanydata_toflush", "rocketmq_storage_flush_behind_bytes"),
    _runtime("send_threadpool_queue_size", 'rocketmq_processor_watermark{processor="send"}'),
    _runtime("pull_threadpoolqueue_size", 'rocketmq_processor_watermark{processor="pull"}'),
    _runtime("query_threadpoolqueue_size", 'rocketmq_processor_watermark{processor="query_message"}'),
    _runtime("send_threadpoolqueue_headwait_timemills", "1000 * brokertrio_request_wait_seconds"),
    *[_pmdt(*one) for one in PMDT],
    _latency("put_latency_99", 0.99),
    _latency("put_latency_999", 0.999),
)  # fmt: skip

OMITTED: Final = {
    "how long the oldest pull or query has waited is not measured; `rocketmq_rpc_latency_milliseconds` has the response times": (
        "brokeruntime_pull_threadpoolqueue_headwait_timemills",
        "brokeruntime_query_threadpoolqueue_headwait_timemills",
    ),
    "rates over 10, 60 and 600 s: use `rate()` of `rocketmq_messages_in_total` or `rocketmq_messages_out_total`": tuple(
        f"brokeruntime_{what}_tps{seconds}"
        for what in ("put", "getfound", "getmiss", "gettotal", "gettransfered")
        for seconds in (10, 60, 600)
    ),
    "totals since the start: the same two counters, and `rocketmq_throughput_in_total` for bytes": (
        "brokeruntime_msg_put_total_today_now", "brokeruntime_msg_gettotal_today_now",
        "brokeruntime_putmessage_times_total", "brokeruntime_put_message_size_total",
        "brokeruntime_put_message_average_size",
    ),
    "totals as they were at midnight: use `increase()` of the same counters over the day": tuple(
        f"brokeruntime_msg_{what}total_{day}morning"
        for what in ("put", "get") for day in ("today", "yesterday")
    ),
    "there are no thread pools, no buffer pool and no lock on the page cache": (
        "brokeruntime_send_threadpoolqueue_capacity", "brokeruntime_pull_threadpoolqueue_capacity",
        "brokeruntime_query_threadpool_queue_capacity", "brokeruntime_dispatch_maxbuffer",
        "brokeruntime_remain_transientstore_buffer_numbs",
        "brokeruntime_pagecache_lock_time_mills",
    ),
    "the all-time maximum is not kept; use `histogram_quantile()` of `brokertrio_store_put_duration_seconds` or `brokertrio_pull_duration_seconds`": (
        "brokeruntime_putmessage_entire_time_max", "brokeruntime_getmessage_entire_time_max",
    ),
    "a setting of RocketMQ that does not exist here": (
        "brokeruntime_start_accept_sendrequest_time",
    ),
    "client-side metrics: the exporter requests them from each consumer, and a broker does not": (
        "client_consume_fail_msg_count", "client_consume_fail_msg_tps", "client_consume_ok_msg_tps",
        "client_consume_rt", "client_consumer_pull_rt", "client_consumer_pull_tps",
    ),
    "messages that consumers sent back are not counted; `rocketmq_topic_retry_offset` grows with them": (
        "send_back_nums",
    ),
    "the exporter itself never gives them a value": (
        "group_consume_tps", "group_consume_total_offset", "group_dlqdiff",
    ),
}  # fmt: skip
"""The names that we do not provide, without their prefix `rocketmq_`, by the reason."""
