# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: transactions
    interval: 15s
    rules:
      - alert: TransactionsUnanswered
        expr: "(sum by (cluster, node_id, producer_group) (brokertrio_transactions_unanswered) > 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TransactionsUnanswered\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Producer group {{ $labels.producer_group }} does not resolve its transactions"
          description: "{{ $value | humanize }} transactions on {{ $labels.node_id }} are still undecided after a check."
          next: "broker-trio transaction list"
          dashboard: bt-broker
          panel: "Undecided after a check"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-broker?viewPanel=678418{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TransactionsUnanswered
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TransactionsUnanswered{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: TransactionsGivenUp
        expr: "(sum by (cluster, node_id) (increase(brokertrio_transactions_given_up_total[1h])) > 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TransactionsGivenUp\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.node_id }} gave up on undecided transactions"
          description: "It stopped checking {{ $value | humanize }} transactions in the last hour."
          next: "broker-trio transaction list"
          dashboard: bt-broker
          panel: "Decisions and checks"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-broker?viewPanel=932320{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TransactionsGivenUp
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TransactionsGivenUp{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
