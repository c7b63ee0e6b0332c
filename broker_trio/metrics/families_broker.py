"""Lists the metric families of the broker: RocketMQ's own, then ours.

RocketMQ's families are in its units (milliseconds); `promtool check metrics` objects to them, and
its test allows exactly these.
"""

from typing import Final

from broker_trio.metrics.families import FamilyStatus, counter, gauge, histogram, table
from broker_trio.model.histogram import (
    CREATE_MILLISECONDS,
    MESSAGE_BYTES,
    PUT_SECONDS,
    RPC_MILLISECONDS,
)

IN: Final = "topic message_type is_system"
OUT: Final = "topic consumer_group is_system"
LAG: Final = "topic consumer_group is_retry is_system"
STORAGE: Final = "storage_type storage_medium"

# fmt: off
_NATIVE_NOW: Final = table(
    counter("rocketmq_messages_in_total", "Messages stored for producers.", IN),
    counter("rocketmq_messages_out_total", "Messages delivered to consumers.", OUT),
    counter("rocketmq_throughput_in_total", "Bytes stored for producers.", IN),
    counter("rocketmq_throughput_out_total", "Bytes delivered to consumers.", OUT),
    histogram("rocketmq_message_size",
        "Size of stored messages, body and overhead.", IN, buckets=MESSAGE_BYTES),
    histogram("rocketmq_rpc_latency_milliseconds", "Time from a request's arrival to its response.",
        "protocol_type request_code response_code is_long_polling result",
        buckets=RPC_MILLISECONDS),
    gauge("rocketmq_consumer_lag_messages", "Messages that the group has not acknowledged.", LAG),
    gauge("rocketmq_consumer_lag_latency_milliseconds",
        "Age of the oldest message that the group has not acknowledged. Never too low, and at "
        "most a second too high for a group that keeps up.",
        LAG),
    gauge("rocketmq_consumer_inflight_messages", "Messages pulled and not committed.", LAG),
    gauge("rocketmq_consumer_ready_messages", "Messages not pulled yet.", LAG),
    gauge("rocketmq_consumer_queueing_latency_milliseconds",
        "Age of the oldest message that was not pulled yet.", LAG),
    counter("rocketmq_send_to_dlq_messages_total",
        "Messages moved to the dead-letter queue; 0 for a group that has none.",
        OUT),
    gauge("rocketmq_producer_connections",
        "Connections of producers.", "language version protocol_type"),
    gauge("rocketmq_consumer_connections",
        "Connections of consumers.",
        "consumer_group language version consume_mode protocol_type is_system"),
    gauge("rocketmq_topic_number", "Configured topics."),
    gauge("rocketmq_consumer_group_number", "Configured consumer groups."),
    gauge("rocketmq_broker_permission", "Permission bits: 4 read, 2 write, 6 both."),
    gauge("rocketmq_processor_watermark",
        "Requests that wait for a processor.", "processor",
        "send async_put pull ack query_message client_manager heartbeat lite_pull transaction "
        "consumer_manager admin reply"),
    gauge("rocketmq_storage_size_bytes", "Bytes used on the file system of the store.", STORAGE),
    gauge("rocketmq_storage_flush_behind_bytes",
        "Bytes written and not yet on disk.", STORAGE, "local/disk"),
    gauge("rocketmq_storage_dispatch_behind_bytes",
        "Bytes stored and not yet in the consume queues.", STORAGE, "local/disk"),
    gauge("rocketmq_storage_message_reserve_time_milliseconds",
        "Age of the oldest retained message.", STORAGE),
    gauge("rocketmq_timer_enqueue_lag",
        "Stored timers that the broker has not read into its index yet.", STORAGE, "local/disk"),
    gauge("rocketmq_timer_dequeue_latency_milliseconds",
        "How long ago the oldest pending timer was due; 0 on a slave.", STORAGE, "local/disk"),
    gauge("rocketmq_timing_messages",
        "Pending timers, on the master.", "storage_type storage_medium topic"),
    counter("rocketmq_timer_enqueue_total", "Timers stored.", "topic"),
    counter("rocketmq_timer_dequeue_total", "Timers delivered.", "topic"),
    histogram("rocketmq_topic_create_execution_time_milliseconds",
        "Time to create or update a topic, including the flush and the registration.",
        "invocation_status is_system", "success/false failure/false", buckets=CREATE_MILLISECONDS),
    histogram("rocketmq_consumer_group_create_execution_time_milliseconds",
        "Time to create or update a consumer group, including the flush.",
        "invocation_status", "success failure", buckets=CREATE_MILLISECONDS),
)

_NATIVE_LATER: Final = table(
    gauge("rocketmq_timer_dequeue_lag", "Scheduled messages not yet delivered.", STORAGE),
    gauge("rocketmq_timer_enqueue_latency_milliseconds", "Delay in indexing timers.", STORAGE),
    gauge("rocketmq_timer_message_snapshot",
        "Scheduled messages by horizon.", "storage_type storage_medium timer_bound_s"),
    gauge("rocketmq_pop_revive_lag_milliseconds", "Checkpoints not yet revived.", "queue_id"),
    gauge("rocketmq_pop_revive_latency_milliseconds", "How late revival is.", "queue_id"),
    gauge("rocketmq_pop_checkpoint_buffer_size", "Checkpoints kept in memory."),
    gauge("rocketmq_pop_offset_buffer_size", "Offsets kept in memory."),
    counter("rocketmq_pop_revive_in_message_total",
        "Checkpoints and acks stored.", "consumer_group topic revive_message_type put_status"),
    counter("rocketmq_pop_revive_out_message_total",
        "Checkpoints and acks taken.", "consumer_group topic queue_id revive_message_type"),
    counter("rocketmq_pop_revive_retry_messages_total",
        "Messages given out again.", "consumer_group topic put_status"),
    histogram("rocketmq_pop_buffer_scan_time_consume_milliseconds",
        "Time of one scan of the checkpoints in memory.",
        buckets=(1, 10, 100, 1000, 2000, 3000)),
    histogram("rocketmq_delay_message_latency_seconds",
        "How long scheduled messages were to wait.",
        "topic", buckets=(60, 600, 3600, 43200, 86400, 259200)),
    status=FamilyStatus.LATER,
)

NATIVE_FAMILIES: Final = (*_NATIVE_NOW, *_NATIVE_LATER)

BROKER_FAMILIES: Final = table(
    gauge("brokertrio_broker_info",
        "Always 1; the labels identify the replica and its role.", "broker_id role address"),
    histogram("brokertrio_store_put_duration_seconds",
        "Time from a send's arrival to its response, including the flush.",
        buckets=PUT_SECONDS),
    histogram("brokertrio_pull_duration_seconds",
        "Time from a pull's arrival to its response, not counting long polls.",
        buckets=PUT_SECONDS),
    histogram("brokertrio_store_flush_duration_seconds",
        "Time of one flush of the commit log.", buckets=PUT_SECONDS),
    counter("brokertrio_store_refused_total",
        "Messages refused: the disk is full or too slow, the broker or topic is not writable, "
        "the message is too large, or the broker is starting or stopping.",
        "reason", "disk_full busy read_only too_large no_permission stopping"),
    gauge("brokertrio_store_filesystem_size_bytes", "Size of the file system.", "area"),
    gauge("brokertrio_store_filesystem_avail_bytes", "Free bytes of the file system.", "area"),
    gauge("brokertrio_commitlog_offset_bytes", "Offsets in the commit log.", "end"),
    gauge("brokertrio_store_recovery_seconds", "Duration of the recovery at the last start."),
    gauge("brokertrio_store_recovery_ratio",
        "Progress of the current recovery phase; 1 when recovery is complete.",
        "phase"),
    counter("brokertrio_store_corrupt_records_total", "Records read with a wrong checksum."),
    counter("brokertrio_store_expired_files_total",
        "Segments deleted.", "cause", "age space"),
    gauge("brokertrio_topic_offset", "Sum of the maximum offsets of the topic's queues.", "topic"),
    gauge("brokertrio_consumer_offset",
        "Sum of the offsets that the group has committed.", "topic consumer_group"),
    gauge("brokertrio_consumer_subscriptions",
        "Different subscriptions among the group's members; absent while they agree.",
        "consumer_group"),
    counter("brokertrio_requests_rejected_total",
        "Requests rejected with SYSTEM_BUSY at a limit, or because their code is unsupported.",
        "processor reason",
        "send/flow_control pull/flow_control lite_pull/flow_control query_message/flow_control "
        "heartbeat/flow_control consumer_manager/flow_control admin/flow_control "
        "transaction/flow_control reply/flow_control unknown/unsupported"),
    gauge("brokertrio_request_wait_seconds",
        "Age of the oldest send that waits for the slave (send) or for the disk (async_put).",
        "processor", "send async_put"),
    counter("brokertrio_receipts_total", "Send responses, by the durability that they report.",
        "durability",
        "memory disk replicated replicated_disk flush_timeout slave_not_available slave_timeout"),
    gauge("brokertrio_timers_used_ratio", "The used share of timers.pending_max; 0 on a slave."),
    counter("brokertrio_timer_events_total",
        "Timers that were recalled, copied to the end of the commit log, or skipped as damaged.",
        "event", "recalled moved skipped"),
    gauge("brokertrio_long_polls", "Long polls that wait for a message."),
    counter("brokertrio_sql_messages_total",
        "Messages that pulls tested against an SQL92 filter.", "result", "matched skipped"),
    counter("brokertrio_replies_total", "Attempts to deliver a reply to its requester.", "result",
        "delivered no_requester unconfirmed"),
    gauge("brokertrio_inflight_bytes",
        "Bytes of unfinished requests, and of responses that peers have not read yet."),
    gauge("brokertrio_nameserver_registered",
        "1 if the last registration with this nameserver succeeded.", "nameserver"),
    gauge("brokertrio_nameserver_last_success_timestamp_seconds",
        "When a registration with this nameserver last succeeded.", "nameserver"),
)
