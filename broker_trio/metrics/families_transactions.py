"""Lists the metric families of transactions: RocketMQ's own, then ours."""

from typing import Final

from broker_trio.metrics.families import counter, gauge, histogram, table

FINISH_SECONDS: Final = (5, 60, 600, 3600, 43200, 86400)
CHECK_RESULTS: Final = ("sent", "no_producer")

# fmt: off
TRANSACTION_FAMILIES: Final = table(
    gauge("rocketmq_half_messages", "Undecided transactions; master only.", "topic"),
    counter("rocketmq_commit_messages_total", "Transactions committed.", "topic"),
    counter("rocketmq_rollback_messages_total", "Transactions rolled back.", "topic"),
    histogram("rocketmq_finish_message_latency_milliseconds",
        "Time until a transaction's commit or rollback; in seconds, as in RocketMQ.",
        "topic", buckets=FINISH_SECONDS),
    gauge("brokertrio_transaction_oldest_age_seconds",
        "Age of the oldest undecided transaction; 0 without one."),
    gauge("brokertrio_transactions_unanswered",
        "Transactions still undecided after a check-back, for the top 100 groups.",
        "producer_group"),
    counter("brokertrio_transaction_checks_total",
        "Transaction check-backs, by whether a producer of the group was connected.",
        "result", " ".join(CHECK_RESULTS)),
    counter("brokertrio_transactions_given_up_total",
        "Transactions given up: undecided after the last check-back, or unreadable."),
)
# fmt: on
