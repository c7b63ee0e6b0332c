"""Defines the alerts on timer messages that are late, or close to their limit.

broker_trio/broker/timers/ says when a timer is pending.

Each `AlertRule` becomes a Prometheus rule and a runbook. promtool tests that it fires with the
series `fires` and not with `silent`; "0.9x60" is 0.9 for 60 further scrapes, 15 s apart.
"""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, PAIR, AlertRule

LATE = "rocketmq_timer_dequeue_latency_milliseconds"
TIMERS = (
    AlertRule(
        name="TimersLate",
        severity="ticket",
        expr=f"{LATE} / 1000 > {limits.TIMERS_LATE_S}",
        wait="2m",
        summary="Broker {{ $labels.node_id }} delivers timer messages late",
        description="The oldest pending timer was due {{ $value | humanizeDuration }} ago.",
        dashboard="bt-broker",
        panel="Timer delivery lag",
        meaning="A timer is over a minute late. The master cannot store messages that are due, or more are due than it can deliver at once.",
        affected="Consumers receive timer messages late. None is lost.",
        steps=[
            "`broker-trio timer status` shows how many timers are pending. If the number falls, the broker is catching up.",
            "Otherwise the event `timers.stalled` in the master's log gives the reason, such as a full disk or a missing slave.",
            PAIR,
        ],
        remedy="Free space on the disk, or start the missing slave. If the broker is only too slow, add a pair, or spread the timers over more time.",
        checked_at="4m",
        fires=[{f"{LATE}{{{BROKER}}}": "90000x60"}],
        silent={f"{LATE}{{{BROKER}}}": "50000x60"},
    ),
    AlertRule(
        name="TimersNearLimit",
        severity="ticket",
        expr=f"brokertrio_timers_used_ratio > {limits.TIMERS_USED_RATIO}",
        wait="5m",
        summary="Broker {{ $labels.node_id }} will soon refuse timer messages",
        description="Its timers use {{ $value | humanizePercentage }} of timers.pending_max.",
        dashboard="bt-broker",
        panel="Timer limit",
        meaning="The timers are above 80% of `timers.pending_max`. Each pending or recalled one uses memory until it is due.",
        affected="None yet. At the limit, this broker refuses timer messages.",
        steps=[
            "`broker-trio timer status` shows their topics, and `broker-trio timer list` when they are due."
        ],
        remedy="If the timers are intended, raise `timers.pending_max` and restart the broker, or add another broker.",
        checked_at="8m",
        fires=[{f"brokertrio_timers_used_ratio{{{BROKER}}}": "0.9x60"}],
        silent={f"brokertrio_timers_used_ratio{{{BROKER}}}": "0.7x60"},
    ),
)
