# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: security
    interval: 15s
    rules:
      - alert: TlsCertificateExpiring
        expr: "(brokertrio_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TlsCertificateExpiring\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}A certificate of {{ $server }} expires in {{ $value | humanizeDuration }}"
          description: "Its {{ $labels.role }} certificate must be renewed by then."
          next: "broker-trio client list --encrypted"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-security
          panel: "Days until certificates expire"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-security?viewPanel=248007{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TlsCertificateExpiring
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TlsCertificateExpiring{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: TlsCertificateAlmostExpired
        expr: "(brokertrio_tls_certificate_expiry_timestamp_seconds - time() < 3 * 86400) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TlsCertificateAlmostExpired\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}A certificate of {{ $server }} expires in {{ $value | humanizeDuration }}"
          description: "Its {{ $labels.role }} certificate must be renewed by then."
          next: "broker-trio client list --encrypted"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-security
          panel: "Days until certificates expire"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-security?viewPanel=248007{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TlsCertificateAlmostExpired
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TlsCertificateAlmostExpired{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: TlsReloadFailed
        expr: "(brokertrio_tls_reload_success == 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"TlsReloadFailed\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $server := $labels.instance }}{{ range printf \"topk(1, 2 * brokertrio_replica_info{cluster=%[1]q,instance=%[2]q} or last_over_time(brokertrio_replica_info{cluster=%[1]q,instance=%[2]q}[1d]))\" $labels.cluster $labels.instance | query }}{{ $server = printf \"%s on %s\" .Labels.name (or .Labels.host (reReplaceAll \":[0-9]+$\" \"\" .Labels.instance)) }}{{ end }}{{ $server }} cannot load its TLS files"
          description: "It still serves the last valid certificate, but would not start with these files."
          next: "broker-trio doctor --host"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-security
          panel: "Certificate files"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-security?viewPanel=610643{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook TlsReloadFailed
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}TlsReloadFailed{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: AccountsDisagree
        expr: "(max by (cluster) (brokertrio_accounts_fingerprint) != min by (cluster) (brokertrio_accounts_fingerprint)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"AccountsDisagree\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Servers in {{ $labels.cluster }} have different accounts"
          description: "A change to the accounts has not reached every broker and nameserver."
          next: "broker-trio doctor"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-security
          panel: "Accounts by server"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-security?viewPanel=53427{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook AccountsDisagree
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}AccountsDisagree{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: AuthFailures
        expr: "(sum by (cluster) (rate(brokertrio_auth_requests_total{result=\"refused\"}[135s])) > 1) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"AuthFailures\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Cluster {{ $labels.cluster }} denies {{ $value | humanize }} requests per second"
          description: "Clients have no account, a wrong secret, or no permission."
          next: "broker-trio account gaps"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-security
          panel: "Requests by result"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-security?viewPanel=349194{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook AuthFailures
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}AuthFailures{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
