# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: pairs
    interval: 15s
    rules:
      - alert: BrokerSlaveDown
        expr: "max by (cluster, node_id) (brokertrio_replication_replicas{state=\"attached\"}) < 1"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} of {{ $labels.cluster }} has no slave"
          description: "No slave is attached: one more fault stops it, or loses what only the master has."
          next: "broker-trio pair status {{ $labels.node_id }}"
          playbook: "ansible-playbook -i inventory/mine playbooks/rejoin.yml -e pair={{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/BrokerSlaveDown
      - alert: SendsRefusedNoSlave
        expr: "sum by (cluster, node_id) (rate(brokertrio_replication_sends_refused_total{reason=\"no_slave\"}[1m]) or irate(brokertrio_replication_sends_refused_total{reason=\"no_slave\"}[135s]) and brokertrio_replication_sends_refused_total{reason=\"no_slave\"}) > 0"
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Pair {{ $labels.node_id }} of {{ $labels.cluster }} refuses sends: no slave in sync"
          description: "{{ $value | humanize }} sends a second are refused before they are stored."
          next: "broker-trio pair status {{ $labels.node_id }}"
          playbook: "ansible-playbook -i inventory/mine playbooks/rejoin.yml -e pair={{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/SendsRefusedNoSlave
      - alert: SyncReplicationTimeouts
        expr: "sum by (cluster, node_id) (rate(brokertrio_receipts_total{durability=~\"slave_timeout|slave_not_available\"}[1m]) or irate(brokertrio_receipts_total{durability=~\"slave_timeout|slave_not_available\"}[135s]) and brokertrio_receipts_total{durability=~\"slave_timeout|slave_not_available\"}) > 0"
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Sends to {{ $labels.node_id }} of {{ $labels.cluster }} wait in vain for the slave"
          description: "{{ $value | humanize }} sends a second are answered FLUSH_SLAVE_TIMEOUT or SLAVE_NOT_AVAILABLE."
          next: "broker-trio pair status {{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/SyncReplicationTimeouts
      - alert: ReplicationLag
        expr: "brokertrio_replication_lag_bytes > 67108864 and deriv(brokertrio_replication_lag_bytes[5m]) >= 0"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Replica {{ $labels.replica }} of {{ $labels.node_id }} falls behind"
          description: "It lacks {{ $value | humanize1024 }}B, and that does not shrink."
          next: "broker-trio pair status {{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/ReplicationLag
      - alert: ReplicationStalled
        expr: "brokertrio_replication_lag_bytes > 0 and on (cluster, instance, replica) timestamp(brokertrio_replication_last_ack_timestamp_seconds) - brokertrio_replication_last_ack_timestamp_seconds > 30.0"
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "Replica {{ $labels.replica }} of {{ $labels.node_id }} is attached and does not move"
          description: "It lacks {{ $value | humanize1024 }}B, and for 30 s its acks have not moved."
          next: "broker-trio pair status {{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/ReplicationStalled
      - alert: ReplicationPeerRefused
        expr: "60 * sum by (cluster, node_id, instance, reason) (rate(brokertrio_replication_refused_total[1m]) or irate(brokertrio_replication_refused_total[135s]) and brokertrio_replication_refused_total) > 0"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Replicas of {{ $labels.node_id }} refuse each other: {{ $labels.reason }}"
          description: "{{ $labels.instance }} refused, or was refused, {{ $value | humanize }} times in a minute."
          next: "broker-trio pair status {{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/ReplicationPeerRefused
      - alert: PairDegraded
        expr: "brokertrio_copies_min < brokertrio_copies_wanted"
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} of {{ $labels.cluster }} acknowledges with one copy"
          description: "It was degraded, and not restored for 30 minutes."
          next: "broker-trio pair status {{ $labels.node_id }}"
          playbook: "ansible-playbook -i inventory/mine playbooks/rejoin.yml -e pair={{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/PairDegraded
      - alert: DivergentTailCut
        expr: "increase(brokertrio_replication_cut_bytes_total[10m]) > 0 or (brokertrio_replication_cut_bytes_total > 0 unless brokertrio_replication_cut_bytes_total offset 10m)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "Replica {{ $labels.instance }} of {{ $labels.node_id }} cut messages that only it had"
          description: "{{ $value | humanize1024 }}B were saved in a side file before the cut."
          next: "broker-trio pair status {{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/DivergentTailCut
      - alert: PairTookOver
        expr: "increase(brokertrio_automatic_orders_total{order=~\"takeover|handover|renew\"}[10m]) > 0 or (brokertrio_automatic_orders_total{order=~\"takeover|handover|renew\"} > 0 unless brokertrio_automatic_orders_total{order=~\"takeover|handover|renew\"} offset 10m)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} of {{ $labels.cluster }} ordered itself a {{ $labels.order }}"
          description: "{{ $labels.instance }} is the master. Cause: {{ $labels.cause }}."
          next: "broker-trio pair status {{ $labels.node_id }}"
          playbook: "ansible-playbook -i inventory/mine playbooks/rejoin.yml -e pair={{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/PairTookOver
      - alert: PairWentOnAlone
        expr: "increase(brokertrio_automatic_orders_total{order=~\"degrade|restore\"}[10m]) > 0 or (brokertrio_automatic_orders_total{order=~\"degrade|restore\"} > 0 unless brokertrio_automatic_orders_total{order=~\"degrade|restore\"} offset 10m)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} of {{ $labels.cluster }} ordered itself a {{ $labels.order }}"
          description: "{{ $labels.instance }} acknowledged with one copy from a degrade until a restore. Cause: {{ $labels.cause }}."
          next: "broker-trio pair status {{ $labels.node_id }}"
          playbook: "ansible-playbook -i inventory/mine playbooks/rejoin.yml -e pair={{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/PairWentOnAlone
      - alert: TakeoverOff
        expr: "min by (cluster, node_id) (brokertrio_takeover_armed) == 0"
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} of {{ $labels.cluster }} would not take over by itself"
          description: "Automatic takeover is configured, and has been out of force for an hour."
          next: "broker-trio pair status {{ $labels.node_id }}"
          dashboard: bt-ha
          runbook_url: https://runbooks.example/TakeoverOff
