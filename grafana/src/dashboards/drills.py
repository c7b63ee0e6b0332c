"""Builds the Grafana dashboard of drills: which run, their last results, and what clients saw.

An operator runs a drill on a pair, such as killing the master, with a playbook. The drill's
observer sends messages meanwhile and reads them back. `rto` is the time to recover, and `rpo` the
acknowledged messages that were lost.

Each call such as `board.graph` adds a panel. `q(expr, legend)` makes a query, in which `[c]`
becomes the label matcher of the chosen cluster. `steps` gives colours by threshold, and `states` a
word and a colour for a value. In a table, "Value #A" is the column of the first query, and so on.
The annotations mark a drill's phases, changes of roles (`EPOCHS`) and actions of automatic failover
(`ORDERS`) in the graphs.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    AMBER,
    CLUSTER_VARIABLE,
    EPOCHS,
    GREEN,
    ORDERS,
    RATE,
    RED,
    Dashboard,
    Variable,
    q,
    states,
    steps,
)

DRILL = Variable("drill", "drill", "brokertrio_drill_rpo_messages{[c]}")
OF = '[c],drill=~"$drill"'
PHASES = ("Phases", "changes(brokertrio_drill_active{[c]}[1m]) > 0", "{{drill}}: {{phase}}")


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-drills",
        "Broker Trio / Drills",
        "Results of failover drills, as clients and brokers saw them.",
        variables=(CLUSTER_VARIABLE, DRILL),
        annotations=(PHASES, EPOCHS, ORDERS),
    )
    board.row("Results")
    board.table(
        "Last runs",
        "Recovery time, acknowledged messages lost, and when each drill last passed.",
        q(f"max by (pair, drill) (brokertrio_drill_rto_seconds{{{OF}}})"),
        q(f"max by (pair, drill) (brokertrio_drill_rpo_messages{{{OF}}})"),
        q(f"max by (pair, drill) (1000 * brokertrio_drill_last_success_timestamp_seconds{{{OF}}})"),
        units={"Recovery": "s", "Passed": "dateTimeFromNow"},
        words={"Passed": states(never=(0, RED))},
        names={"pair": "Pair", "drill": "Drill", "Value #A": "Recovery", "Value #B": "Lost", "Value #C": "Passed"},
    )  # fmt: skip
    board.stat(
        "Running now",
        "Number of drills in progress.",
        q("sum(brokertrio_drill_active{[c]}) or vector(0)"),
        height=8, thresholds=steps(GREEN, (1, AMBER)),
    )  # fmt: skip
    board.stat(
        "Messages lost",
        "Acknowledged messages that a drill could not read back. In a synchronous pair this must be 0.",
        q("sum(brokertrio_checker_lost_total{[c]})"),
        height=8, thresholds=steps(GREEN, (1, RED)),
    )  # fmt: skip
    board.stat(
        "Oldest passed drill",
        "The longest time since a drill last passed. Over 50 years means that one has never passed.",
        q(f"time() - min(brokertrio_drill_last_success_timestamp_seconds{{{OF}}})"),
        unit="s", height=8, thresholds=steps(GREEN, (limits.DRILL_AGE_DAYS * 86_400, RED)),
    )  # fmt: skip
    board.row("Clients and brokers during a drill")
    board.graph(
        "Acknowledged and unknown",
        "A drill's sends, reported when it ends: acknowledged, or with an unknown outcome.",
        q(f"sum(rate(brokertrio_checker_acknowledged_total{{[c]}}{RATE}))", "acknowledged"),
        q(f"sum(rate(brokertrio_checker_unknown_total{{[c]}}{RATE}))", "unknown"),
        unit="mps", width=12,
    )  # fmt: skip
    board.graph(
        "Downtime and duplicates",
        "Seconds without an acknowledged send, and duplicate messages, for drills that ended in the last minute.",
        q("sum(increase(brokertrio_checker_unavailable_seconds_total{[c]}[1m]))", "seconds unavailable"),
        q("sum(increase(brokertrio_checker_duplicates_total{[c]}[1m]))", "duplicates"),
        width=12,
    )  # fmt: skip
    board.graph(
        "Sends by instance",
        "Sends per second that each broker stored.",
        q(f"sum by (instance) (rate(brokertrio_receipts_total{{[c]}}{RATE}))", "{{instance}}"),
        unit="mps", width=12,
    )  # fmt: skip
    board.graph(
        "Writable replicas and replication lag",
        "Writable replicas of each broker, and replication lag in bytes.",
        q("sum by (node_id) (brokertrio_may_write{[c]})", "{{node_id}} may write"),
        q("max by (node_id, replica) (brokertrio_replication_lag_bytes{[c]})", "{{node_id}}/{{replica}} bytes behind"),
        width=12,
    )  # fmt: skip
    return board
