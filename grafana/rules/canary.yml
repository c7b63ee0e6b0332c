# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: canary
    interval: 15s
    rules:
      - alert: CanaryFailing
        expr: "(label_replace(brokertrio_canary_failing_seconds{path=~\"direct|pair_address\"} > 25 or brokertrio_canary_failing_seconds > 25 and on (cluster, proxy) label_replace(brokertrio_ready{node_type=\"proxy\"} == 1 and on (cluster, instance) min_over_time(up{node_type=\"proxy\"}[135s]) == 1, \"proxy\", \"$1\", \"node_id\", \"(.+)\") or brokertrio_canary_failing_seconds{path=\"nameservers\"} > 25 and on (cluster) min_over_time(up{node_type=\"nameserver\"}[135s]) == 1, \"node_id\", \"$1\", \"broker_name\", \"(.*)\")) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"CanaryFailing\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or count_over_time(up[135s]) - sum_over_time(up[135s]) == 1)"
        for: 0s
        labels: {severity: page}
        annotations:
          summary: "Client path fails: {{ $labels.path }} {{ $labels.broker_name }} {{ $labels.target }}"
          description: "Every probe of the canary on {{ $labels.host }} has failed for {{ $value | humanizeDuration }}."
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.switchover -e pair={{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-overview
          panel: "Failing paths"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-overview?viewPanel=56696{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook CanaryFailing
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}CanaryFailing{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: CanarySilent
        expr: "(up{node_type=\"canary\"} unless on (cluster, instance) (rate(brokertrio_canary_probes_total{path!=\"nameservers\"}[135s]) > 0 and on (cluster, instance) up == 1)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"CanarySilent\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 150s
        labels: {severity: ticket}
        annotations:
          summary: "The canary on {{ $labels.host }} in {{ $labels.cluster }} is silent"
          description: "Prometheus cannot scrape it, or it probes no broker."
          next: "broker-trio cluster list"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.canaries"
          dashboard: bt-overview
          panel: "Probes"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-overview?viewPanel=190341{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook CanarySilent
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}CanarySilent{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
