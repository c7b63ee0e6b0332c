# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: nameservers
    interval: 15s
    rules:
      - alert: NameserverDown
        expr: "(up{node_type=\"nameserver\"} == 0 or brokertrio_ready{node_type=\"nameserver\"} == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"NameserverDown\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Nameserver {{ $labels.instance }} is unreachable or not ready"
          description: "Prometheus cannot scrape it, or it reports that it is not ready."
          next: "broker-trio cluster nameservers"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.nameservers"
          dashboard: bt-ns
          panel: "Ready"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=640044{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook NameserverDown
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}NameserverDown{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: NameserversAlmostGone
        expr: "(sum by (cluster) (up{node_type=\"nameserver\"}) < 2 and count by (cluster) (up{node_type=\"nameserver\"} == 0) >= 2) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"NameserversAlmostGone\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "The number of running nameservers in {{ $labels.cluster }} is down to {{ $value }}"
          description: "Automatic failover is not possible. With no nameserver, new clients cannot start."
          next: "broker-trio cluster nameservers"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.nameservers"
          dashboard: bt-ns
          panel: "Ready"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=640044{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook NameserversAlmostGone
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}NameserversAlmostGone{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: NameserversDisagree
        expr: "(cluster:brokertrio_ns_route_tables:count > 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"NameserversDisagree\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1 or cluster:up_just_missed:count)"
        for: 90s
        labels: {severity: page}
        annotations:
          summary: "The nameservers in {{ $labels.cluster }} have {{ $value }} different route tables"
          description: "Clients get different routes, depending on the nameserver that they ask."
          next: "broker-trio cluster nameservers"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-ns
          panel: "Route tables"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=78983{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook NameserversDisagree
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}NameserversDisagree{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: WitnessForgot
        expr: "(brokertrio_ns_witness_forgot == 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"WitnessForgot\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Nameserver {{ $labels.instance }} lost its epoch records"
          description: "It confirms no leases until it has recovered them from the other nameservers."
          next: "broker-trio cluster nameservers"
          dashboard: bt-ns
          panel: "Route tables"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=78983{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook WitnessForgot
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}WitnessForgot{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: BrokerUnregistered
        expr: "(brokertrio_nameserver_registered == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BrokerUnregistered\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}Broker {{ $server }} is not registered with nameserver {{ $labels.nameserver }}"
          description: "Its last registration there failed."
          next: "broker-trio cluster nameservers"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-ns
          panel: "Registrations by broker"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=535707{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BrokerUnregistered
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BrokerUnregistered{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: BrokerUnregisteredEverywhere
        expr: "(max by (cluster, node_id, instance) (brokertrio_nameserver_registered) == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BrokerUnregisteredEverywhere\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $broker := printf \"%s at %s\" $labels.node_id $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $broker = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}Broker {{ $broker }} is not registered with any nameserver"
          description: "Clients stop using it when they next refresh their routes."
          next: "broker-trio doctor"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-ns
          panel: "Registrations by broker"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=535707{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BrokerUnregisteredEverywhere
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BrokerUnregisteredEverywhere{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: RouteNotFound
        expr: "(sum by (cluster, instance) (rate(brokertrio_ns_route_requests_total{result=\"not_found\"}[5m])) / sum by (cluster, instance) (rate(brokertrio_ns_route_requests_total[5m])) > 0.05) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"RouteNotFound\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Clients ask nameserver {{ $labels.instance }} for topics that do not exist"
          description: "{{ $value | humanizePercentage }} of route requests find no topic."
          next: "broker-trio topic list"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.topics"
          dashboard: bt-ns
          panel: "Route requests"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=203559{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook RouteNotFound
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}RouteNotFound{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: AllBrokersDrained
        expr: "(count by (cluster, broker_name) (brokertrio_ns_broker_last_heartbeat_timestamp_seconds{broker_id=\"0\"} and on (cluster, instance, broker_name) brokertrio_ns_write_wiped) unless on (cluster) (brokertrio_ns_broker_last_heartbeat_timestamp_seconds{broker_id=\"0\"} unless on (cluster, instance, broker_name) brokertrio_ns_write_wiped)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"AllBrokersDrained\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "Broker {{ $labels.broker_name }} is drained, and no other in {{ $labels.cluster }} takes sends"
          description: "No master has the write permission at any nameserver."
          next: "broker-trio events --since 1h"
          dashboard: bt-ns
          panel: "Drained brokers"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=692487{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook AllBrokersDrained
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}AllBrokersDrained{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: BrokerLeftDrained
        expr: "(max by (cluster, broker_name) (brokertrio_ns_write_wiped) == 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BrokerLeftDrained\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.broker_name }} in {{ $labels.cluster }} is still drained"
          description: "Its write permission was removed and not given back."
          next: "broker-trio cluster undrain {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-ns
          panel: "Drained brokers"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-ns?viewPanel=692487{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BrokerLeftDrained
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BrokerLeftDrained{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: DrillProofOld
        expr: "(time() - brokertrio_drill_last_success_timestamp_seconds > 7776000) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"DrillProofOld\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "Drill {{ $labels.drill }} has not passed on {{ $labels.pair }} for {{ $value | humanizeDuration }}"
          description: "Its result may be out of date. An age of over 50 years means that it has never passed."
          next: "broker-trio drill list"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.drills.{{ $labels.drill | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }} -e pair={{ $labels.pair | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }} -e confirm={{ $labels.cluster | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }} --check"
          dashboard: bt-drills
          panel: "Last runs"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-drills?viewPanel=196351{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook DrillProofOld
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}DrillProofOld{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
