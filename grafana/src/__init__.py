"""Generates dashboards, rules, runbooks and the pages on metrics and alerts.

A pair's replicas share the broker name in the label `node_id`, and differ in `instance`. Prometheus
and Alertmanager run on the monitors. A drained broker is `write_wiped` in metrics. Nameservers with
equal route tables report the same hash of them, the *route fingerprint*.

Some terms are defined with the alerts, and the dashboards use them too: the kinds of backup in
alerts/backups.py, the canary and its paths in alerts/canary.py, a proxy's workers in
alerts/proxies.py, and a transaction's checks in alerts/transactions.py.
"""
