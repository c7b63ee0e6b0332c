"""Lists the accepted exceptions to lint.py, which checks the queries of dashboards and alerts.

Each key is lint's exact message, and its value says why the query is right all the same. Most are
counters that a query reads without `rate` or `increase`. A test fails when an entry is not needed.

A message begins with the alert's name, or with a dashboard's uid and a panel's title. Reading a
counter raw is right in two cases. `SINCE_START`: the total itself matters, as for lost messages.
`BORN_LATE`: the series may first appear with a value above 0, and `increase` would miss that event.
"""

from typing import Final

BORN_LATE: Final = "`x unless x offset` sees a counter that is born above 0, which no increase does"
SINCE_START: Final = "the total since the start is what is asked: one of them is too many for ever"
RAW: Final = "is a counter, read as it stands"

ALLOWED: Final = {
    f"bt-broker, Corrupt records: brokertrio_store_corrupt_records_total {RAW}": SINCE_START,
    f"bt-broker, Repairs: brokertrio_store_repairs_total {RAW}": SINCE_START,
    f"bt-broker, Lost messages: brokertrio_store_lost_messages_total {RAW}": SINCE_START,
    f"bt-drills, Messages lost: brokertrio_checker_lost_total {RAW}": SINCE_START,
    f"bt-ha, Automatic failover actions: brokertrio_automatic_orders_total {RAW}": BORN_LATE,
    f"bt-ha, Role changes and reconnects: brokertrio_replication_cut_bytes_total {RAW}": SINCE_START,
    f"bt-lag, Consumers and dead letters: rocketmq_send_to_dlq_messages_total {RAW}": BORN_LATE,
    "bt-ns, Route request latency: a rate over 0:05:00 instead of $__rate_interval": (
        "a client asks for routes twice a minute: a shorter window is mostly empty"
    ),
    f"DivergentTailCut: brokertrio_replication_cut_bytes_total {RAW}": BORN_LATE,
    f"DivergentTailCut: brokertrio_automatic_orders_total {RAW}": BORN_LATE,
    f"PairTookOver: brokertrio_automatic_orders_total {RAW}": BORN_LATE,
    f"PairWentOnAlone: brokertrio_automatic_orders_total {RAW}": BORN_LATE,
    f"DeadLetters: rocketmq_send_to_dlq_messages_total {RAW}": BORN_LATE,
}
