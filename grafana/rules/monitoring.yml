# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: monitoring
    interval: 15s
    rules:
      - alert: HostDown
        expr: "up{job=\"node\"} == 0"
        for: 30s
        labels: {severity: ticket}
        annotations:
          summary: "Host {{ $labels.host }} of {{ $labels.cluster }} does not answer"
          description: "Its node exporter cannot be scraped: what else is on it is silent for the same reason."
          next: "broker-trio doctor"
          dashboard: bt-hosts
          runbook_url: https://runbooks.example/HostDown
      - alert: MemoryNearLimit
        expr: "1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes > 0.8"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Host {{ $labels.host }} of {{ $labels.cluster }} runs out of memory"
          description: "{{ $value | humanizePercentage }} of it are in use, caches not counted."
          next: "broker-trio client list"
          dashboard: bt-hosts
          runbook_url: https://runbooks.example/MemoryNearLimit
      - alert: TargetMissing
        expr: "up == 0"
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} at {{ $labels.instance }} does not answer its scrape"
          description: "What it would tell is not known."
          next: "broker-trio doctor"
          dashboard: bt-overview
          runbook_url: https://runbooks.example/TargetMissing
      - alert: ScrapeIntervalTooLong
        expr: "max by (cluster, job) (count_over_time(up{node_type=~\"broker|nameserver\"}[10m]) and count_over_time(up{node_type=~\"broker|nameserver\"}[10m] offset 10m)) < 10"
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Job {{ $labels.job }} scrapes {{ $labels.cluster }} less than once a minute"
          description: "{{ $value }} scrapes in ten minutes are too few: alerts on refused and failed sends cannot fire."
          playbook: "ansible-playbook -i inventory/mine playbooks/site.yml"
          dashboard: bt-overview
          runbook_url: https://runbooks.example/ScrapeIntervalTooLong
      - alert: ConfigReloadFailed
        expr: "prometheus_config_last_reload_successful == 0"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Prometheus {{ $labels.instance }} runs with old rules"
          description: "Its last reload of the configuration failed."
          dashboard: bt-overview
          runbook_url: https://runbooks.example/ConfigReloadFailed
      - alert: RuleEvalFailing
        expr: "increase(prometheus_rule_evaluation_failures_total[5m]) > 0"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Prometheus {{ $labels.instance }} cannot evaluate a rule"
          description: "Group {{ $labels.rule_group }} failed {{ $value | humanize }} times: its alerts are blind."
          dashboard: bt-overview
          runbook_url: https://runbooks.example/RuleEvalFailing
      - alert: AlertmanagerUnreachable
        expr: "prometheus_notifications_alertmanagers_discovered < 1 or rate(prometheus_notifications_errors_total[5m]) > 0"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Prometheus {{ $labels.instance }} does not reach an Alertmanager"
          description: "Alerts fire and reach nobody."
          dashboard: bt-overview
          runbook_url: https://runbooks.example/AlertmanagerUnreachable
      - alert: FirewallGone
        expr: "time() - brokertrio_firewall_seen_timestamp_seconds > 60.0"
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The ports of host {{ $labels.host }} of {{ $labels.cluster }} are open to everybody"
          description: "For {{ $value | humanizeDuration }} nobody has seen the table that closes them."
          next: "broker-trio client list"
          playbook: "ansible-playbook -i inventory/mine playbooks/hosts.yml"
          dashboard: bt-hosts
          runbook_url: https://runbooks.example/FirewallGone
      - alert: ClockSkew
        expr: "node_timex_maxerror_seconds > 2 or abs(node_time_seconds - timestamp(node_time_seconds)) > 0.5"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} may be {{ $value | humanizeDuration }} off"
          description: "Nobody sets it any more, or it differs from the monitor's. Store times, delays and ages are wrong by as much; leases are not: they use the monotonic clock."
          next: "broker-trio doctor --host"
          dashboard: bt-overview
          runbook_url: https://runbooks.example/ClockSkew
      - alert: Watchdog
        expr: "vector(1)"
        for: 0s
        labels: {severity: info}
        annotations:
          summary: "Monitoring works"
          description: "Always fires: when it stops, alerts do not reach you."
          dashboard: bt-overview
          runbook_url: https://runbooks.example/Watchdog
