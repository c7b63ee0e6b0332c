# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: pairs
    interval: 15s
    rules:
      - alert: BrokerSlaveDown
        expr: "(max by (cluster, node_id) (brokertrio_replication_replicas{state=\"attached\"}) < 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BrokerSlaveDown\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} has no slave"
          description: "If the master fails too, the broker is unavailable and may lose messages."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Slaves"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=525527{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BrokerSlaveDown
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BrokerSlaveDown{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: LearnerNotReady
        expr: "(max by (cluster, node_id) (brokertrio_learner_ready) == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"LearnerNotReady\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} has no learner that could step in"
          description: "Its third replica is away, slow or full. Next: broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Learner"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=40361{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook LearnerNotReady
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}LearnerNotReady{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: SendsRefusedNoSlave
        expr: "(sum by (cluster, node_id) (rate(brokertrio_replication_sends_refused_total{reason=\"no_slave\"}[1m]) or irate(brokertrio_replication_sends_refused_total{reason=\"no_slave\"}[135s]) and brokertrio_replication_sends_refused_total{reason=\"no_slave\"}) > 0 unless on (cluster, node_id) brokertrio_replication_replicas{state=\"in_sync\"} > 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"SendsRefusedNoSlave\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} refuses sends because no slave is in sync"
          description: "It refuses {{ $value | humanize }} sends per second without storing them. Next: broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Waiting and refused sends"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=576349{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook SendsRefusedNoSlave
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}SendsRefusedNoSlave{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: SyncReplicationTimeouts
        expr: "(sum by (cluster, node_id) (rate(brokertrio_receipts_total{durability=\"slave_timeout\"}[1m]) or irate(brokertrio_receipts_total{durability=\"slave_timeout\"}[135s]) and brokertrio_receipts_total{durability=\"slave_timeout\"}) > 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"SyncReplicationTimeouts\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Sends to {{ $labels.node_id }} in {{ $labels.cluster }} time out waiting for the slave"
          description: "{{ $value | humanize }} sends per second fail, because the slave is late. Next: broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-broker
          panel: "Sends by durability"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-broker?viewPanel=968031{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook SyncReplicationTimeouts
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}SyncReplicationTimeouts{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ReplicationLag
        expr: "(brokertrio_replication_lag_bytes > 67108864 and deriv(brokertrio_replication_lag_bytes[5m]) >= 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ReplicationLag\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $slave := (printf \"%s/%s\" $labels.node_id $labels.replica) }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,name=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,name=%[2]q}[1d]))\" $labels.cluster (printf \"%s/%s\" $labels.node_id $labels.replica) | query }}{{ $slave = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}Replica {{ $slave }} is falling behind"
          description: "It is {{ $value | humanize1024 }}B behind the master and is not catching up."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Replication lag"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=609021{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ReplicationLag
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ReplicationLag{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ReplicationStalled
        expr: "(brokertrio_replication_lag_bytes > 0 and on (cluster, instance, replica) timestamp(brokertrio_replication_last_ack_timestamp_seconds) - brokertrio_replication_last_ack_timestamp_seconds > 30.0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ReplicationStalled\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 30s
        labels: {severity: ticket}
        annotations:
          summary: "{{ $slave := (printf \"%s/%s\" $labels.node_id $labels.replica) }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,name=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,name=%[2]q}[1d]))\" $labels.cluster (printf \"%s/%s\" $labels.node_id $labels.replica) | query }}{{ $slave = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}Replica {{ $slave }} is connected but makes no progress"
          description: "It is {{ $value | humanize1024 }}B behind the master and acknowledges nothing new."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Time since slave progress"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=186108{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ReplicationStalled
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ReplicationStalled{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ReplicationPeerRefused
        expr: "(60 * sum by (cluster, node_id, instance, reason) (rate(brokertrio_replication_refused_total[1m]) or irate(brokertrio_replication_refused_total[135s]) and brokertrio_replication_refused_total) > 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ReplicationPeerRefused\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "The replicas of {{ $labels.node_id }} cannot connect to each other ({{ $labels.reason }})"
          description: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}{{ $server }} counted {{ $value | humanize }} refused replication connections in one minute."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Refused replication connections"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=541674{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ReplicationPeerRefused
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ReplicationPeerRefused{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: PairDegraded
        expr: "(brokertrio_copies_min < brokertrio_copies_wanted) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"PairDegraded\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} is running degraded"
          description: "It acknowledges sends with one copy."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Copies required"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=595076{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook PairDegraded
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}PairDegraded{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: DivergentTailCut
        expr: "((increase(brokertrio_replication_cut_bytes_total[10m]) > 0 or (last_over_time(brokertrio_replication_cut_bytes_total[135s]) > 0 unless last_over_time(brokertrio_replication_cut_bytes_total[135s] offset 10m) unless (last_over_time(brokertrio_replication_cut_bytes_total[135s]) == last_over_time(brokertrio_replication_cut_bytes_total[1d] offset 10m) unless on (cluster, instance) up offset 10m == 1))) unless on (cluster, node_id) (last_over_time(brokertrio_copies_wanted[135s]) > 1 and on (cluster, node_id) (increase(brokertrio_automatic_orders_total{order=\"takeover\"}[20m]) > 0 or (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s]) > 0 unless last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s] offset 20m) unless (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s]) == last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[1d] offset 20m) unless on (cluster, instance) up offset 20m == 1))))) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"DivergentTailCut\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "{{ $broker := printf \"%s at %s\" $labels.node_id $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $broker = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}Replica {{ $broker }} truncated messages that the master does not have"
          description: "It saved {{ $value | humanize1024 }}B to a file before it truncated its commit log."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Role changes and reconnects"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=642408{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook DivergentTailCut
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}DivergentTailCut{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: PairTookOver
        expr: "(count_values without () (\"epoch\", max_over_time(brokertrio_automatic_order_epoch[10m]) and (increase(brokertrio_automatic_orders_total{order=\"takeover\"}[10m]) > 0 or (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s]) > 0 unless last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s] offset 10m) unless (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s]) == last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[1d] offset 10m) unless on (cluster, instance) up offset 10m == 1)))) unless count_values without () (\"epoch\", max_over_time(instance:brokertrio_automatic_order_epoch:at_host_loss[11m]))) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"PairTookOver\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1 or cluster:up_just_missed:count)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} failed over automatically ({{ $labels.cause }})"
          description: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}{{ $server }} became the master in epoch {{ $labels.epoch }}{{ range printf \"floor(min(ALERTS_FOR_STATE{alertname='PairTookOver',cluster=%q,instance=%q,epoch=%q}) or vector(time()))\" $labels.cluster $labels.instance $labels.epoch | query }}, first seen at {{ .Value | humanizeTimestamp }}{{ end }}."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Automatic failover actions"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=354692{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook PairTookOver
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}PairTookOver{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: PairWentOnAlone
        expr: "((count_values without () (\"epoch\", max_over_time(brokertrio_automatic_order_epoch[10m]) and (increase(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[10m]) > 0 or (last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[135s]) > 0 unless last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[135s] offset 10m) unless (last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[135s]) == last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[1d] offset 10m) unless on (cluster, instance) up offset 10m == 1)))) unless count_values without () (\"epoch\", max_over_time(instance:brokertrio_automatic_order_epoch:at_host_loss[11m]))) unless on (cluster, node_id) ((increase(brokertrio_automatic_orders_total{order=\"takeover\"}[20m]) > 0 or (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s]) > 0 unless last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s] offset 20m) unless (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[135s]) == last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[1d] offset 20m) unless on (cluster, instance) up offset 20m == 1))) unless on (cluster, node_id) max by (cluster, node_id) (brokertrio_automatic_order_epoch{order=\"degrade\",cause!=\"slave_stopped\"}) > max by (cluster, node_id) (max_over_time(brokertrio_automatic_order_epoch{order=\"takeover\"}[20m]) > 0) + 2)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"PairWentOnAlone\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1 or cluster:up_just_missed:count)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} degraded to one copy automatically ({{ $labels.cause }})"
          description: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}{{ $server }} began to acknowledge sends alone in epoch {{ $labels.epoch }}{{ range printf \"floor(min(ALERTS_FOR_STATE{alertname='PairWentOnAlone',cluster=%q,instance=%q,epoch=%q}) or vector(time()))\" $labels.cluster $labels.instance $labels.epoch | query }}, first seen at {{ .Value | humanizeTimestamp }}{{ end }}."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.rejoin -e pair={{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Automatic failover actions"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=354692{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook PairWentOnAlone
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}PairWentOnAlone{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: FloatingAddressMissing
        expr: "(brokertrio_floating_address_held == 0 and on (cluster, node_id, instance) brokertrio_master == 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"FloatingAddressMissing\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The master of pair {{ $labels.node_id }} in {{ $labels.cluster }} lacks its floating IP address"
          description: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}{{ $server }} is the master, but that host does not have the address."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Floating IP address"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=407983{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook FloatingAddressMissing
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}FloatingAddressMissing{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: TakeoverOff
        expr: "(min by (cluster, node_id) (brokertrio_takeover_armed) == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TakeoverOff\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} cannot fail over automatically"
          description: "Automatic failover is configured, but inactive."
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Automatic failover"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=288811{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TakeoverOff
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TakeoverOff{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: MasterUnreachable
        expr: "(min by (cluster, broker_name) (brokertrio_ns_record_members) and on (cluster, broker_name) (count by (cluster, broker_name) (brokertrio_ns_master_unreachable_seconds > 15) * 2 > count by (cluster, broker_name) (last_over_time(brokertrio_ns_master_unreachable_seconds[135s])))) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"MasterUnreachable\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 0s
        labels: {severity: page}
        annotations:
          summary: "The master of {{ $labels.broker_name }} in {{ $labels.cluster }} runs, but its port is unreachable"
          description: "Most nameservers cannot connect to it: check the firewall and the IP address of its host. Replicas in sync: {{ $value }}. With one, the master runs degraded, so its slave cannot replace it. Next: broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Unreachable master"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=618643{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook MasterUnreachable
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}MasterUnreachable{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ReplicaCutOff
        expr: "(brokertrio_takeover_cut_off == 1 unless on (cluster) 2 * sum by (cluster) (up{node_type=\"nameserver\"}) <= count by (cluster) (up{node_type=\"nameserver\"})) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ReplicaCutOff\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Pair {{ $labels.node_id }} in {{ $labels.cluster }} would not survive the loss of a replica"
          description: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}{{ $server }} is cut off from most nameservers, so it could not go on without the other replica. Next: broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          next: "broker-trio pair status {{ $labels.node_id | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ha
          panel: "Replicas that are cut off"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ha?viewPanel=429174{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ReplicaCutOff
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ReplicaCutOff{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
