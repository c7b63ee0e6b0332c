"""Adds the row on transactional messages to the Grafana dashboard of a broker.

`board.graph` adds a panel. `q(expr, legend)` makes its query, in which `[n]` becomes the label
matchers of the chosen cluster and broker. `or_none` draws a line at 0 if there is no series, and
`steps` gives colours by threshold.
"""

from grafana.src.dashboards.builder import AMBER, GREEN, RATE, Dashboard, or_none, q, steps


def add_transactions(board: Dashboard) -> None:
    board.row("Transactions")
    board.graph(
        "Undecided",
        "Half messages that wait for a commit or a rollback, by topic.",
        q("topk(10, sum by (topic) (rocketmq_half_messages{[n]}))" + or_none("topic"), "{{topic}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Oldest undecided",
        "Age of the oldest undecided transaction. Its first check comes within 36 s by default.",
        q("max by (node_id) (brokertrio_transaction_oldest_age_seconds{[n]})", "{{node_id}}"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Undecided after a check",
        "Transactions that a check left undecided, by producer group.",
        q("topk(10, sum by (producer_group) (brokertrio_transactions_unanswered{[n]}))" + or_none("producer_group"), "{{producer_group}}"),
        width=6, thresholds=steps(GREEN, (1, AMBER)),
    )  # fmt: skip
    board.graph(
        "Decisions and checks",
        "Commits, rollbacks, checks, and transactions given up after their last check.",
        *[
            q(f"sum(rate(rocketmq_{kind}_messages_total{{[n]}}{RATE})) or vector(0)", f"{kind}s")
            for kind in ("commit", "rollback")
        ],
        q(f"sum by (result) (rate(brokertrio_transaction_checks_total{{[n]}}{RATE}))", "checks, {{result}}"),
        q(f"sum(rate(brokertrio_transactions_given_up_total{{[n]}}{RATE}))", "given up"),
        unit="ops", width=6,
    )  # fmt: skip
