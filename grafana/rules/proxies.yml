# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: proxies
    interval: 15s
    rules:
      - alert: ProxyDown
        expr: "(up{node_type=\"proxy\"} == 0 or brokertrio_ready{node_type=\"proxy\"} == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ProxyDown\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Proxy {{ $labels.instance }} does not respond to the monitor"
          description: "Prometheus cannot scrape it, or it reports that it is not ready."
          next: "broker-trio doctor"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.proxies"
          dashboard: bt-proxies
          panel: "Ready"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-proxies?viewPanel=640044{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ProxyDown
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ProxyDown{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: AllProxiesDown
        expr: "(count by (cluster) (up{node_type=\"proxy\"}) and on (cluster) increase(brokertrio_proxy_messages_total[6h]) > 0 unless on (cluster) brokertrio_ready{node_type=\"proxy\"} == 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"AllProxiesDown\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "No proxy in {{ $labels.cluster }} is ready"
          description: "gRPC clients can neither send nor receive."
          next: "broker-trio doctor"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.proxies"
          dashboard: bt-proxies
          panel: "Ready"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-proxies?viewPanel=640044{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook AllProxiesDown
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}AllProxiesDown{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ProxyCallsFailing
        expr: "(sum by (cluster, node_id, instance) (rate(brokertrio_proxy_calls_total{code=~\"5....\"}[135s])) / sum by (cluster, node_id, instance) (rate(brokertrio_proxy_calls_total[135s])) > 0.05) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ProxyCallsFailing\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "Calls fail at proxy {{ $labels.instance }}"
          description: "{{ $value | humanizePercentage }} of its gRPC calls end with a server error."
          next: "broker-trio doctor"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-proxies
          panel: "Failed calls"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-proxies?viewPanel=307969{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ProxyCallsFailing
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ProxyCallsFailing{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ProxySaturated
        expr: "(max without (worker) (rate(brokertrio_proxy_worker_cpu_seconds_total[135s])) > 0.9) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ProxySaturated\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Proxy {{ $labels.instance }} has a saturated worker"
          description: "Its busiest worker uses {{ $value | humanizePercentage }} of a core."
          next: "broker-trio doctor"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-proxies
          panel: "Busiest worker"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-proxies?viewPanel=412071{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ProxySaturated
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ProxySaturated{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: ProxyWithoutNameservers
        expr: "(brokertrio_proxy_nameservers_reachable == 0 unless on (cluster) max by (cluster) (up{node_type=\"nameserver\"}) == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"ProxyWithoutNameservers\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Proxy {{ $labels.instance }} reaches no nameserver"
          description: "It serves from its last routes."
          next: "broker-trio cluster nameservers"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-proxies
          panel: "Nameservers reachable"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-proxies?viewPanel=408185{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook ProxyWithoutNameservers
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}ProxyWithoutNameservers{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
