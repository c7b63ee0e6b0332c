"""Lists all alerts, by the group of rules that Prometheus evaluates together."""

from typing import Final

from grafana.src.alerts.alert import AlertRule
from grafana.src.alerts.backups import BACKUPS
from grafana.src.alerts.brokers import BROKERS
from grafana.src.alerts.canary import CANARIES
from grafana.src.alerts.disks import HOST_DISKS, STORE_DISKS
from grafana.src.alerts.groups import GROUPS
from grafana.src.alerts.integrity import INTEGRITY
from grafana.src.alerts.load import LOAD
from grafana.src.alerts.monitoring import MONITORING
from grafana.src.alerts.nameservers import NAMESERVERS
from grafana.src.alerts.pairs import PAIRS
from grafana.src.alerts.pop import POP
from grafana.src.alerts.proxies import PROXIES
from grafana.src.alerts.reachability import REACHABILITY
from grafana.src.alerts.security import SECURITY
from grafana.src.alerts.timers import TIMERS
from grafana.src.alerts.transactions import TRANSACTIONS

BY_GROUP: Final[dict[str, tuple[AlertRule, ...]]] = {
    "brokers": (*BROKERS, *LOAD, *STORE_DISKS, *INTEGRITY),
    "pairs": (*PAIRS, *REACHABILITY),
    "transactions": TRANSACTIONS,
    "groups": (*GROUPS, *POP),
    "timers": TIMERS,
    "nameservers": NAMESERVERS,
    "proxies": PROXIES,
    "canary": CANARIES,
    "security": SECURITY,
    "backups": BACKUPS,
    "monitoring": (*HOST_DISKS, *MONITORING),
}
"""Each is a file in rules/ and one in rules_test/."""
ALERTS: Final = tuple(alert for alerts in BY_GROUP.values() for alert in alerts)
