# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: timers
    interval: 15s
    rules:
      - alert: TimersLate
        expr: "(rocketmq_timer_dequeue_latency_milliseconds / 1000 > 60) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TimersLate\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.node_id }} delivers timer messages late"
          description: "The oldest pending timer was due {{ $value | humanizeDuration }} ago."
          next: "broker-trio timer status"
          dashboard: bt-broker
          panel: "Timer delivery lag"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-broker?viewPanel=790402{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TimersLate
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TimersLate{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: TimersNearLimit
        expr: "(brokertrio_timers_used_ratio > 0.8) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TimersNearLimit\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.node_id }} will soon refuse timer messages"
          description: "Its timers use {{ $value | humanizePercentage }} of timers.pending_max."
          next: "broker-trio timer status"
          dashboard: bt-broker
          panel: "Timer limit"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-broker?viewPanel=225174{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TimersNearLimit
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TimersNearLimit{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
