"""Builds the dashboard of topics and consumer groups: messages stored, backlog, its age and growth.

A broker's master and its slave both report a group's lag. So the queries take one value for each
pair before they add brokers up, by `once` or by the recording rules `broker:…`.

Each call such as `board.graph` adds a Grafana panel. `q(expr, legend)` makes a query, in which
`[n]` becomes the label matchers of the chosen cluster and broker. `or_none` and `0 * …` draw a line
at 0 where there is no series. `steps` gives colours by threshold, and `states` a word and a colour
for a value. In a table, "Value #A" is the column of the first query, and so on.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    CLUSTER_VARIABLE,
    GREEN,
    NODE_VARIABLE,
    RATE,
    RED,
    Dashboard,
    Variable,
    or_none,
    q,
    states,
    steps,
)
from grafana.src.dashboards.lite import add_lite_topics
from grafana.src.dashboards.workers import add_workers
from grafana.src.recording import once

TOPIC = Variable(
    "topic", "topic", 'rocketmq_consumer_lag_messages{[n],is_retry="false",is_system="false"}'
)
GROUP = Variable("group", "consumer_group", 'rocketmq_consumer_lag_messages{[n],topic=~"$topic"}')
OF = '[n],topic=~"$topic",topic!="rmq_sys_canary"'  # without the topic of our own test client
GROUPS = OF + ',consumer_group=~"$group"'
BY = "(topic, consumer_group)"
BEHIND = f"sum by {BY} (broker:rocketmq_consumer_lag:messages{{{GROUPS}}})"
AGE = f"max by {BY} (broker:rocketmq_consumer_lag:seconds{{{GROUPS}}})"
GROWS = f"sum by {BY} (deriv(broker:rocketmq_consumer_lag:messages{{{GROUPS}}}[5m]))"
CAUGHT_UP_S = 5
"""A group counts as caught up while its oldest unacknowledged message is younger than this."""
CAUGHT_UP_IN = f"0 * ({AGE} < {CAUGHT_UP_S}) or {BEHIND} / (-{GROWS} > 0) or 0 * {BEHIND} - 1"
"""Seconds until a group has caught up: 0 if it has, and -1 if its lag does not shrink."""
MASTERS = 'brokertrio_broker_info{[n],role="master"}'


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-lag",
        "Broker Trio / Topics and groups",
        "Consumer lag and topic traffic. Lag comes from committed offsets, so it is correct without connected consumers.",
        variables=(CLUSTER_VARIABLE, NODE_VARIABLE, TOPIC, GROUP),
    )
    _groups(board)
    _balances(board)
    _pop(board)
    _topics(board)
    add_lite_topics(board)
    add_workers(board)
    return board


def _groups(board: Dashboard) -> None:
    board.row("Groups")
    out = f"sum by {BY} (rate(rocketmq_messages_out_total{{{GROUPS}}}{RATE}))"
    none = f'max by {BY} (0 * rocketmq_consumer_lag_messages{{{GROUPS},is_retry="false"}})'
    board.table(
        "All groups",
        "Lag, age of the oldest message, delivery rate, and time to catch up at the rate of the last five minutes.",
        q(BEHIND), q(AGE), q(f"{out} or {none}"), q(CAUGHT_UP_IN),
        sort=("-Age",),
        names={"consumer_group": "Group", "topic": "Topic", "Value #A": "Lag", "Value #B": "Age", "Value #C": "Out", "Value #D": "Catches up in"},
        units={"Age": "s", "Out": "mps", "Catches up in": "s"}, words={"Catches up in": states(never=(-1, RED))},
    )  # fmt: skip
    board.graph(
        "Consumer lag",
        "Messages that the group has not acknowledged.",
        q(BEHIND, "{{consumer_group}} on {{topic}}"),
        width=6, thresholds=steps(GREEN, (limits.LAG_MESSAGES, RED)),
    )  # fmt: skip
    board.graph(
        "Consumer lag by age",
        "Age of the oldest unacknowledged message. A missing line means unknown, not 0.",
        q(AGE, "{{consumer_group}} on {{topic}}"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.LAG_AGE_S, RED)),
    )  # fmt: skip
    board.graph(
        "Messages out",
        "Messages delivered per second.",
        q(f"{out} or {none}", "{{consumer_group}} on {{topic}}"),
        unit="mps", width=6,
    )  # fmt: skip
    board.graph(
        "In flight and ready",
        "In flight: pulled but not acknowledged; the consumer is working or hangs. Ready: not pulled yet.",
        *[
            q(
                f"sum by {BY} ({once(f'rocketmq_consumer_{name}_messages{{{GROUPS}}}', MASTERS)})",
                f"{{{{consumer_group}}}} on {{{{topic}}}} {words}",
            )
            for name, words in (("inflight", "in flight"), ("ready", "ready"))
        ],
        width=6,
    )  # fmt: skip
    board.graph(
        "Lag growth",
        "Change of lag over five minutes. Above 0 the group falls behind; below 0 it catches up.",
        q(GROWS, "{{consumer_group}} on {{topic}}"),
        unit="mps", width=6,
    )  # fmt: skip
    board.graph(
        "Consumers and dead letters",
        "Connected consumers of the group, and dead letters in the last ten minutes.",
        q('max by (consumer_group) (sum by (consumer_group, instance) (rocketmq_consumer_connections{[n],consumer_group=~"$group"})) or max by (consumer_group) (0 * rocketmq_consumer_lag_messages{' + GROUPS + "})", "{{consumer_group}} consumers"),
        q(f"sum by (consumer_group) (increase(rocketmq_send_to_dlq_messages_total{{{GROUPS}}}[10m]) > 0 or (rocketmq_send_to_dlq_messages_total{{{GROUPS}}} unless rocketmq_send_to_dlq_messages_total{{{GROUPS}}} offset 10m)) or max by (consumer_group) (0 * rocketmq_consumer_lag_messages{{{GROUPS}}})", "{{consumer_group}} dead letters"),
        width=6,
    )  # fmt: skip


def _balances(board: Dashboard) -> None:
    board.row("Balances")
    board.graph(
        "Messages by state",
        "The balance of the chosen groups, as `broker-trio group lag` prints it. A figure that a master does not know is left out.",
        q(f"sum by (state) (brokertrio_consumer_messages{{{GROUPS}}})" + or_none("state", "no balance"), "{{state}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Skipped messages",
        "Messages that a group has passed without getting them, by cause. A step up is a new skip.",
        q(f"sum by (topic, consumer_group, cause) (brokertrio_consumer_skipped_messages{{{GROUPS}}})" + or_none("cause"), "{{consumer_group}} {{topic}} {{cause}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Different subscriptions",
        "Sets of topics and filters among the members of a group that do not agree.",
        q('max by (consumer_group) (brokertrio_consumer_subscriptions{[n],consumer_group=~"$group"})' + or_none("consumer_group"), "{{consumer_group}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Filter wait",
        "The share of a group's filter wait that a queue has used. At 100% that wait is over.",
        q('max by (consumer_group) (brokertrio_consumer_filter_wait_ratio{[n],consumer_group=~"$group"})' + or_none("consumer_group"), "{{consumer_group}}"),
        unit="percentunit", width=6,
    )  # fmt: skip


def _pop(board: Dashboard) -> None:
    board.row("Pop")
    board.graph(
        "Reservations",
        "Popped messages without an ack: in flight at a consumer, or waiting for a retry.",
        q(f"sum by (topic, consumer_group, state) (brokertrio_pop_leases{{{GROUPS}}})" + or_none("state"), "{{consumer_group}} {{topic}} {{state}}"),
    )  # fmt: skip
    board.graph(
        "Reservation limits",
        "Used share of pop.group_leases_max and of pop.leases_max. At 100%, only redeliveries go on.",
        q(f"max by {BY} (brokertrio_pop_leases_used_ratio{{{GROUPS}}}) or max by (node_id) (brokertrio_pop_table_used_ratio{{[n]}})", "{{node_id}}{{consumer_group}} {{topic}}"),
        unit="percentunit", thresholds=steps(GREEN, (limits.RESERVATIONS_USED_RATIO, RED)),
    )  # fmt: skip
    board.graph(
        "Acks and redeliveries",
        "Reservations of all groups per second: acknowledged, redelivered, expired in flight, released from a client that left, or deleted by retention.",
        q(f"sum by (event) (rate(brokertrio_pop_events_total{{[n]}}{RATE}))", "{{event}}"),
        unit="ops",
    )  # fmt: skip


def _topics(board: Dashboard) -> None:
    board.row("Topics")
    idle = f"max by (topic) (0 * brokertrio_topic_offset{{{OF}}})"
    board.graph(
        "Messages in",
        "Messages stored per second.",
        q(f"sum by (topic) (rate(rocketmq_messages_in_total{{{OF}}}{RATE})) or {idle}", "{{topic}}"),
        unit="mps",
    )  # fmt: skip
    board.graph(
        "Bytes in",
        "Bytes stored per second, including record overhead.",
        q(f"sum by (topic) (rate(rocketmq_throughput_in_total{{{OF}}}{RATE})) or {idle}", "{{topic}}"),
        unit="Bps",
    )  # fmt: skip
    board.graph(
        "Total messages stored",
        "Sum of the maximum offsets of the topic's queues.",
        q(f"sum by (topic) (max by (node_id, topic) (brokertrio_topic_offset{{{OF}}}))", "{{topic}}"),
    )  # fmt: skip
