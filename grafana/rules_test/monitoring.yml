# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/monitoring.yml]
evaluation_interval: 15s
tests:
  - name: "HostDiskLow fires"
    interval: 15s
    input_series:
      - {series: "node_filesystem_avail_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "8x60"}
      - {series: "node_filesystem_size_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "100x200"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDiskLow\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(node_filesystem_avail_bytes{fstype!~\"tmpfs|ramfs|overlay|squashfs\"} / node_filesystem_size_bytes{} < 0.1) > bool 0"
        eval_time: 7m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostDiskLow fires"
    interval: 15s
    input_series:
      - {series: "node_filesystem_avail_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "24-0.05x160"}
      - {series: "node_filesystem_size_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "100x200"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDiskLow\",alertstate=\"firing\"})"
        eval_time: 33m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(node_filesystem_avail_bytes{fstype!~\"tmpfs|ramfs|overlay|squashfs\"} / node_filesystem_size_bytes{} < 0.25 and  predict_linear(node_filesystem_avail_bytes{fstype!~\"tmpfs|ramfs|overlay|squashfs\"}[10m], 21600) < 0 and  predict_linear(node_filesystem_avail_bytes{fstype!~\"tmpfs|ramfs|overlay|squashfs\"}[10m] offset 25m, 21600) < 0) > bool 0"
        eval_time: 33m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostDiskLow is silent"
    interval: 15s
    input_series:
      - {series: "node_filesystem_avail_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "12x60"}
      - {series: "node_filesystem_size_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "100x200"}
      - {series: "node_filesystem_avail_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"iso9660\",mountpoint=\"/media/image\"}", values: "0x60"}
      - {series: "node_filesystem_size_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"iso9660\",mountpoint=\"/media/image\"}", values: "100x200"}
      - {series: "node_filesystem_readonly{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"iso9660\",mountpoint=\"/media/image\"}", values: "1x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDiskLow\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: []
  - name: "HostInodesLow fires"
    interval: 15s
    input_series:
      - {series: "node_filesystem_files_free{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "8x60"}
      - {series: "node_filesystem_files{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "100x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostInodesLow\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "HostInodesLow is silent"
    interval: 15s
    input_series:
      - {series: "node_filesystem_files_free{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "12x60"}
      - {series: "node_filesystem_files{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "100x60"}
      - {series: "node_filesystem_files_free{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"iso9660\",mountpoint=\"/media/image\"}", values: "0x60"}
      - {series: "node_filesystem_files{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"iso9660\",mountpoint=\"/media/image\"}", values: "0x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostInodesLow\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: []
  - name: "HostFilesystemReadOnly fires"
    interval: 15s
    input_series:
      - {series: "node_filesystem_readonly{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "0x2 1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostFilesystemReadOnly\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(node_filesystem_readonly{fstype!~\"tmpfs|ramfs|overlay|squashfs\"} == 1 and  min_over_time(node_filesystem_readonly{fstype!~\"tmpfs|ramfs|overlay|squashfs\"}[1h]) == 0) > bool 0"
        eval_time: 3m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostFilesystemReadOnly fires"
    interval: 15s
    input_series:
      - {series: "node_filesystem_readonly{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"ext4\",mountpoint=\"/\"}", values: "0x2 1x280"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostFilesystemReadOnly\",alertstate=\"firing\"})"
        eval_time: 65m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(node_filesystem_readonly{fstype!~\"tmpfs|ramfs|overlay|squashfs\"} == 1 and on (cluster, instance, mountpoint) ALERTS{alertname=\"HostFilesystemReadOnly\"}) > bool 0"
        eval_time: 65m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostFilesystemReadOnly is silent"
    interval: 15s
    input_series:
      - {series: "node_filesystem_readonly{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\",fstype=\"iso9660\",mountpoint=\"/media/image\"}", values: "1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostFilesystemReadOnly\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: []
  - name: "HostDown fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "1x1 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDown\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(sum without (alertname, alertstate, severity)(ALERTS{alertname=\"HostDown\",alertstate=\"firing\"}) and on (cluster, instance) last_over_time(up{job=\"node\"}[2m15s]) == 0) > bool 0"
        eval_time: 2m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostDown fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "1x5 0x20"}
      - {series: "up{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",host=\"h\"}", values: "1x5 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDown\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(topk by (cluster, host)(1, up{job=\"node\"} == 0) * on (cluster, host) group_right (instance, job) (group by (cluster, host, node_id)(up{node_type=\"broker\",host!=\"\"} == 0) * on (cluster, node_id) group_left (learner) label_replace(group by (cluster, node_id)(last_over_time(brokertrio_learner_ready{}[10m])), \"learner\", \"true\", \"\", \"\") or on (cluster, host, node_id) group by (cluster, host, node_id)(up{node_type=\"broker\",host!=\"\"} == 0))) > bool 0"
        eval_time: 2m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostDown fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "1x2 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDown\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(up{job=\"node\"} == 0) > bool 0"
        eval_time: 2m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "HostDown is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "1x2 0 1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"HostDown\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: []
  - name: "MemoryNearLimit fires"
    interval: 15s
    input_series:
      - {series: "node_memory_MemAvailable_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "10x60"}
      - {series: "node_memory_MemTotal_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "100x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MemoryNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "MemoryNearLimit is silent"
    interval: 15s
    input_series:
      - {series: "node_memory_MemAvailable_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "30x60"}
      - {series: "node_memory_MemTotal_bytes{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "100x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MemoryNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
  - name: "TargetMissing fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",job=\"broker-trio\"}", values: "0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TargetMissing\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TargetMissing is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",job=\"broker-trio\"}", values: "1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TargetMissing\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "ScrapeIntervalTooLong fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",job=\"broker-trio\"}", values: "1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7 1 _x7"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ScrapeIntervalTooLong\",alertstate=\"firing\"})"
        eval_time: 28m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ScrapeIntervalTooLong is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",job=\"broker-trio\"}", values: "1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3 1 _x3"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ScrapeIntervalTooLong\",alertstate=\"firing\"})"
        eval_time: 28m
        exp_samples: []
  - name: "ConfigReloadFailed fires"
    interval: 15s
    input_series:
      - {series: "prometheus_config_last_reload_successful{cluster=\"c\",instance=\"m\",job=\"monitors\"}", values: "0x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConfigReloadFailed\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ConfigReloadFailed is silent"
    interval: 15s
    input_series:
      - {series: "prometheus_config_last_reload_successful{cluster=\"c\",instance=\"m\",job=\"monitors\"}", values: "1x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConfigReloadFailed\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
  - name: "RuleEvalFailing fires"
    interval: 15s
    input_series:
      - {series: "prometheus_rule_evaluation_failures_total{cluster=\"c\",instance=\"m\",job=\"monitors\",rule_group=\"g\"}", values: "0+1x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"RuleEvalFailing\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "RuleEvalFailing is silent"
    interval: 15s
    input_series:
      - {series: "prometheus_rule_evaluation_failures_total{cluster=\"c\",instance=\"m\",job=\"monitors\",rule_group=\"g\"}", values: "4x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"RuleEvalFailing\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "AlertmanagerUnreachable fires"
    interval: 15s
    input_series:
      - {series: "prometheus_notifications_alertmanagers_discovered{cluster=\"c\",instance=\"m\",job=\"monitors\"}", values: "0x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AlertmanagerUnreachable\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(prometheus_notifications_alertmanagers_discovered{} < 1) > bool 0"
        eval_time: 8m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "AlertmanagerUnreachable fires"
    interval: 15s
    input_series:
      - {series: "prometheus_notifications_alertmanagers_discovered{cluster=\"c\",instance=\"m\",job=\"monitors\"}", values: "1x60"}
      - {series: "prometheus_notifications_errors_total{cluster=\"c\",instance=\"m\",job=\"monitors\",alertmanager=\"x\"}", values: "0+1x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AlertmanagerUnreachable\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(rate(prometheus_notifications_errors_total{}[5m]) > 0) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "AlertmanagerUnreachable is silent"
    interval: 15s
    input_series:
      - {series: "prometheus_notifications_alertmanagers_discovered{cluster=\"c\",instance=\"m\",job=\"monitors\"}", values: "1x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AlertmanagerUnreachable\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
  - name: "FirewallGone fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_firewall_seen_timestamp_seconds{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "0x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"FirewallGone\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "FirewallGone is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_firewall_seen_timestamp_seconds{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "0+15x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"FirewallGone\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "ClockSkew fires"
    interval: 15s
    input_series:
      - {series: "node_timex_maxerror_seconds{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "16x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ClockSkew\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(node_timex_maxerror_seconds{} > 2) > bool 0"
        eval_time: 8m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "ClockSkew fires"
    interval: 15s
    input_series:
      - {series: "node_time_seconds{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "0.7+15x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ClockSkew\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(abs(node_time_seconds{} - timestamp(node_time_seconds{})) > 0.5) > bool 0"
        eval_time: 8m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "ClockSkew is silent"
    interval: 15s
    input_series:
      - {series: "node_timex_maxerror_seconds{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "1.1x60"}
      - {series: "node_time_seconds{cluster=\"c\",host=\"h\",instance=\"h:9100\",job=\"node\"}", values: "0.2+15x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ClockSkew\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
  - name: "SamplesNotStored fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\"}", values: "1x2"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"SamplesNotStored\",alertstate=\"firing\"})"
        eval_time: 5m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "SamplesNotStored is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\"}", values: "_x5 0x4"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"SamplesNotStored\",alertstate=\"firing\"})"
        eval_time: 75s
        exp_samples: []
  - name: "Watchdog fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\",job=\"broker-trio\"}", values: "1x4"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"Watchdog\",alertstate=\"firing\"})"
        eval_time: 30s
        exp_samples: [{labels: "{severity=\"info\"}", value: 1}]
  - name: "Watchdog is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\"}", values: "1x2"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"Watchdog\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: []
