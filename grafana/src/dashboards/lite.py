"""Adds the row on lite topics to the dashboard of topics and groups.

A lite topic is created by its first message. Clients subscribe to single lite topics, and one can
expire when nothing has been sent to it for long.

`board.graph` adds a Grafana panel. `q(expr, legend)` makes its query, in which `[n]` becomes the
label matchers of the chosen cluster and broker. `or_none` draws a line at 0 if there is no series.
"""

from grafana.src.dashboards.builder import Dashboard, or_none, q

OF = '[n],topic=~"$topic"'


def add_lite_topics(board: Dashboard) -> None:
    board.row("Lite topics")
    board.graph(
        "Lite topics and subscriptions",
        "The lite topics of each parent, and the subscriptions of all clients.",
        q(f"sum by (topic) (brokertrio_lite_topics{{{OF}}})" + or_none("topic", "no parent"), "{{topic}}"),
        q("sum(brokertrio_lite_subscriptions{[n]}) or vector(0)", "subscriptions"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Lite limits",
        "Used share of store.lite_topics_max and of pop.lite_subscriptions_max. At 100%, new ones are refused.",
        q("max by (node_id) (brokertrio_lite_topics_used_ratio{[n]}) or on () vector(0)", "{{node_id}} lite topics"),
        q("max by (node_id) (brokertrio_lite_subscriptions_used_ratio{[n]}) or on () vector(0)", "{{node_id}} subscriptions"),
        unit="percentunit", width=6,
    )  # fmt: skip
    board.graph(
        "Expired in ten minutes",
        "Lite topics that have expired, and the unread messages that they had.",
        q(f"sum by (topic) (increase(brokertrio_lite_topics_expired_total{{{OF}}}[10m])) or on () vector(0)", "{{topic}} lite topics"),
        q(f"sum by (topic) (increase(brokertrio_lite_expired_unread_messages_total{{{OF}}}[10m])) or on () vector(0)", "{{topic}} unread messages"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Lite index backlog",
        "Bytes of the commit log that the index of lite topics has not applied.",
        q("brokertrio_lite_index_behind_bytes{[n]}" + or_none("instance"), "{{instance}}"),
        unit="bytes", width=6,
    )  # fmt: skip
