"""Lists the metric families of transactions: RocketMQ's own, then ours."""

from typing import Final

from broker_trio.metrics.families import counter, gauge, histogram, table

FINISH_SECONDS: Final = (5, 60, 600, 3600, 43200, 86400)
CHECK_RESULTS: Final = ("sent", "no_producer")

# fmt: off
TRANSACTION_FAMILIES: Final = table(
    gauge("rocketmq_half_messages", "Undecided transactions at a master.", "topic"),
    counter("rocketmq_commit_messages_total", "Transactions committed.", "topic"),
    counter("rocketmq_rollback_messages_total", "Transactions rolled back.", "topic"),
    histogram("rocketmq_finish_message_latency_milliseconds",
        "Time from a half message to its decision; in seconds, as RocketMQ records it.",
        "topic", buckets=FINISH_SECONDS),
    gauge("brokertrio_transaction_oldest_age_seconds",
        "Age of the oldest undecided transaction; 0 without one."),
    gauge("brokertrio_transactions_unanswered",
        "Transactions that a check left undecided, for the 100 groups with the most.",
        "producer_group"),
    counter("brokertrio_transaction_checks_total",
        "Transaction checks, by whether a producer of the group was connected.",
        "result", " ".join(CHECK_RESULTS)),
    counter("brokertrio_transactions_given_up_total",
        "Transactions that are no longer checked: undecided after the last check, or unreadable."),
)
# fmt: on
