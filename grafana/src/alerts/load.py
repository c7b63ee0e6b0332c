"""Defines the alert on a broker that works at its limit, with its runbook.

From a saturation (broker_trio/ops/doctor/load.py) of 50% on, a broker also reports its *heaviest*
clients and topics, which cause the most load.

`python -m grafana.src` turns the `AlertRule` into a Prometheus rule. promtool tests that it fires
with the series `fires` and not with `silent`, where "0.97x60" is 0.97 for 60 further scrapes.
"""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, AlertRule
from grafana.src.scrapes import TWO_SCRAPES

SATURATION = "brokertrio_saturation_ratio"


def name_heaviest(label: str, family: str) -> str:
    """Return a template for a sentence that names the heaviest client or topic.

    The template queries the name. If the name were a label, each change would restart the alert.
    """
    heaviest = f"topk(1, {family}{{cluster=%q,instance=%q}})"
    lookup = f'printf "{heaviest}" $labels.cluster $labels.instance | query'
    sentence = f" The heaviest {label} is {{{{ .Labels.{label} }}}}."
    return "{{ range " + lookup + " }}" + sentence + "{{ end }}"


LOAD = (
    AlertRule(
        name="BrokerSaturated",
        severity="ticket",
        expr=f"avg_over_time({SATURATION}[{TWO_SCRAPES}]) > {limits.SATURATION_RATIO}",
        wait="5m",
        summary="Broker {{ $labels.node_id }} is at its limit",
        description="Its saturation is {{ $value | humanizePercentage }}."
        + name_heaviest("client", "brokertrio_heaviest_client_work_ratio")
        + name_heaviest("topic", "brokertrio_heaviest_topic_messages_per_second"),
        dashboard="bt-broker",
        panel="Saturation",
        meaning="Clients ask for over 90% of what this broker can handle. The limit is its one core, its disk or its slave.",
        affected="The heaviest clients are slowed. Their sends may time out yet be stored, so retries make duplicates.",
        steps=[
            "`broker-trio doctor` names the five heaviest clients and topics.",
            "Ask the owner of the heaviest client whether its sends time out. If not, a batch job may simply run to its end.",
            "If the panel *Flush latency* is high for either replica, the limit is that disk.",
        ],
        remedy="If the load is a mistake, stop that client, or set a quota for its account or topic. If it is intended, add a pair to the inventory and run the playbook `broker_trio.cluster.site`.",
        checked_at="9m",
        fires=[{f"{SATURATION}{{{BROKER}}}": "0.97x60"}],
        silent={f"{SATURATION}{{{BROKER}}}": "0.8x23 1x12"},  # The peak lasts for three minutes.
    ),
)
