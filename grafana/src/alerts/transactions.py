"""Alerts on transactions that their producers do not decide."""

from grafana.src.alerts.alert import BROKER, AlertRule

UNANSWERED = f'brokertrio_transactions_unanswered{{{BROKER},producer_group="shop"}}'
GIVEN_UP = f"brokertrio_transactions_given_up_total{{{BROKER}}}"
LIST = "`broker-trio transaction list` shows them, with their topics and producer groups."
TRANSACTIONS = (
    AlertRule(
        name="TransactionsUnanswered",
        severity="ticket",
        expr="sum by (cluster, node_id, producer_group) (brokertrio_transactions_unanswered) > 0",
        wait="2m",
        summary="Producer group {{ $labels.producer_group }} does not decide its transactions",
        description="{{ $value | humanize }} transactions at {{ $labels.node_id }} stay undecided although they were checked.",
        dashboard="bt-broker",
        meaning="No producer of the group is online, or its check fails or finds no decision. By default the broker gives up after eight minutes.",
        affected="The consumers of these messages, which are not delivered.",
        steps=[
            LIST,
            "`broker-trio client producers` shows whether the group is online. Start it if it is not.",
            "If it is online, look for failing checks in its log.",
        ],
        checked_at="5m",
        fires=[{UNANSWERED: "3x24"}],
        silent={UNANSWERED: "_x16 3x8"},
    ),
    AlertRule(
        name="TransactionsGivenUp",
        severity="ticket",
        expr="sum by (cluster, node_id) (increase(brokertrio_transactions_given_up_total[1h])) > 0",
        summary="Broker {{ $labels.node_id }} gave up transactions",
        description="{{ $value | humanize }} in the last hour.",
        dashboard="bt-broker",
        meaning="The last check brought no decision. The messages wait in TRANS_CHECK_MAX_TIME_TOPIC until retention deletes them.",
        affected="The consumers of these messages: the producer's database may have committed without them.",
        steps=[
            LIST,
            "Once a producer of the group answers checks, `broker-trio transaction resume shop` lets the brokers ask again.",
            "If the list is empty, search the broker's log for transaction.unreadable: a half message was damaged.",
        ],
        checked_at="12m",
        fires=[{GIVEN_UP: "0x40 3x20"}],
        silent={GIVEN_UP: "3x60"},
    ),
)
