"""Alerts on timer messages: late delivery, and their limit."""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, PAIR, AlertRule

LATE = "rocketmq_timer_dequeue_latency_milliseconds"
TIMERS = (
    AlertRule(
        name="TimersLate",
        severity="ticket",
        expr=f"{LATE} / 1000 > {limits.TIMERS_LATE_S}",
        wait="2m",
        summary="{{ $labels.node_id }} delivers timer messages late",
        description="The first pending timer was due {{ $value | humanizeDuration }} ago.",
        dashboard="bt-broker",
        meaning="The master cannot store due messages, or more fell due than it has delivered yet.",
        affected="Consumers of timer messages get them late. None is lost.",
        steps=[
            "`broker-trio timer status` shows how many wait. If the number falls, the broker catches up.",
            "Otherwise the line `timers.stalled` in the master's log has the reason, such as a full disk or a missing slave. Delivery goes on by itself once that is mended.",
            PAIR,
        ],
        checked_at="4m",
        fires=[{f"{LATE}{{{BROKER}}}": "90000x60"}],
        silent={f"{LATE}{{{BROKER}}}": "50000x60"},
    ),
    AlertRule(
        name="TimersNearLimit",
        severity="ticket",
        expr=f"brokertrio_timers_used_ratio > {limits.TIMERS_USED_RATIO}",
        wait="5m",
        summary="{{ $labels.node_id }} will soon refuse timer messages",
        description="{{ $value | humanizePercentage }} of timers.pending_max are in use.",
        dashboard="bt-broker",
        meaning="Each pending or recalled timer takes memory until its time, so their number has a limit.",
        affected="Nobody yet; then this broker refuses sends with a timer.",
        steps=[
            "`broker-trio timer status` shows their topics, and `broker-trio timer list` when they are due.",
            "If they are wanted, raise `timers.pending_max` and restart the broker, or add a broker name. A million take up to 30 MB.",
        ],
        checked_at="8m",
        fires=[{f"brokertrio_timers_used_ratio{{{BROKER}}}": "0.9x60"}],
        silent={f"brokertrio_timers_used_ratio{{{BROKER}}}": "0.7x60"},
    ),
)
