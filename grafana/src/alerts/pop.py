"""Defines the alert on consumer groups that hold too many popped messages without an ack.

A broker keeps a reservation for each such message, and limits their number per group and in all.

The `AlertRule` becomes a Prometheus rule and a runbook. promtool tests that it fires with each set
of series in `fires`, and not with `silent`; "0.9x60" is 0.9 for 60 further scrapes.
"""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, AlertRule
from grafana.src.alerts.groups import GROUP, WHY

OWN = f"brokertrio_pop_leases_used_ratio{{{GROUP}}}"
ALL = f"brokertrio_pop_table_used_ratio{{{BROKER}}}"
POP = (
    AlertRule(
        name="PopLeasesNearLimit",
        severity="ticket",
        expr=f"brokertrio_pop_leases_used_ratio > {limits.RESERVATIONS_USED_RATIO} or (topk by (cluster, node_id) (1, brokertrio_pop_leases_used_ratio) and on (cluster, node_id) brokertrio_pop_table_used_ratio > {limits.RESERVATIONS_USED_RATIO})",
        wait="5m",
        summary="Consumer group {{ $labels.consumer_group }} leaves many messages of topic {{ $labels.topic }} unacknowledged",
        description="The group is near pop.group_leases_max at broker {{ $labels.node_id }}, or that broker is near pop.leases_max and this group has the most reservations.",
        dashboard="bt-lag",
        panel="Reservation limits",
        meaning="Each popped message has a reservation until it is acknowledged or becomes a dead letter. Reservations pile up when handlers keep failing. The broker's limit counts all groups, but the alert names only the largest.",
        affected="None yet. At its limit the group gets only redeliveries, and at the broker's limit all popped groups do.",
        steps=[
            WHY,
            "Fix the handler. To give up on failing messages sooner, `broker-trio group change billing --retries 3` lowers their attempts.",
        ],
        remedy="If the reservations are intended, raise `pop.group_leases_max` or `pop.leases_max`, and restart the broker.",
        checked_at="8m",
        fires=[{OWN: "0.9x60", ALL: "0.2x60"}, {OWN: "0.5x60", ALL: "0.9x60"}],
        silent={OWN: "0.7x60", ALL: "0.7x60"},
    ),
)
