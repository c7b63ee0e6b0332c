"""Defines the alerts on transactional messages that their producers do not commit or roll back.

A broker keeps such a message from consumers, and periodically asks the producer group for the
decision, which is a check. The transaction is *unanswered* while checks leave it undecided, and
given up once producers have responded to the last one that they do not know.

Each `AlertRule` becomes a Prometheus rule and a runbook. promtool tests that it fires with the
series `fires` and not with `silent`. Samples are 15 s apart: "_x16 3x8" is 16 missing ones and then
nine of 3.
"""

from grafana.src.alerts.alert import BROKER, AlertRule

UNANSWERED = f'brokertrio_transactions_unanswered{{{BROKER},producer_group="shop"}}'
GIVEN_UP = f"brokertrio_transactions_given_up_total{{{BROKER}}}"
LIST = (
    "`broker-trio transaction list` shows the transactions with their topics and producer groups."
)
TRANSACTIONS = (
    AlertRule(
        name="TransactionsUnanswered",
        severity="ticket",
        expr="sum by (cluster, node_id, producer_group) (brokertrio_transactions_unanswered) > 0",
        wait="2m",
        summary="Producer group {{ $labels.producer_group }} does not resolve its transactions",
        description="{{ $value | humanize }} transactions on {{ $labels.node_id }} are still undecided after a check.",
        dashboard="bt-broker",
        panel="Undecided after a check",
        meaning="No producer of the group is online, or its transaction check fails or returns no decision. While no producer responds, the broker keeps the transactions and goes on asking. By default it gives up after eight minutes of responses without a decision.",
        affected="These messages are not delivered to consumers. At `transactions.undecided_max` undecided transactions, the broker refuses new ones of every group.",
        steps=[
            LIST,
            "`broker-trio client producers` shows whether the group is online. If so, look for failed checks in its log. If not, start a producer.",
            "If no producer of the group will run again, look up in its database how each orphaned transaction ended. `broker-trio transaction commit ID` then delivers the message, and `broker-trio transaction rollback ID` discards it.",
        ],
        remedy="Fix the producer's transaction check, so that it returns a commit or a rollback.",
        checked_at="5m",
        fires=[{UNANSWERED: "3x24"}],
        silent={UNANSWERED: "_x16 3x8"},
    ),
    AlertRule(
        name="TransactionsGivenUp",
        severity="ticket",
        expr="sum by (cluster, node_id) (increase(brokertrio_transactions_given_up_total[1h])) > 0",
        summary="Broker {{ $labels.node_id }} gave up on undecided transactions",
        description="It stopped checking {{ $value | humanize }} transactions in the last hour.",
        dashboard="bt-broker",
        panel="Decisions and checks",
        meaning="Producers responded to every check that they do not know the outcome. The messages stay in TRANS_CHECK_MAX_TIME_TOPIC until somebody decides them. Retention deletes them only if `store.when_disk_full` is `delete`.",
        affected="These messages are not delivered, although the producer's local transaction may have committed.",
        steps=[
            LIST,
            "Once the producers can decide, `broker-trio transaction resume shop` makes the brokers check again.",
            "If no producer will decide, commit or roll back each one as [TransactionsUnanswered](TransactionsUnanswered.md) describes.",
            "If step 1 lists nothing, an undecided message was damaged. Search the broker's log for `transaction.unreadable`.",
        ],
        remedy="In that case, have the producer send the message again if its local transaction has committed.",
        checked_at="12m",
        fires=[{GIVEN_UP: "0x40 3x20"}],
        silent={GIVEN_UP: "3x60"},
    ),
)
