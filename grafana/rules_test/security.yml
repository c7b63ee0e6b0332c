# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/security.yml]
evaluation_interval: 15s
tests:
  - name: "TlsCertificateExpiring fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_tls_certificate_expiry_timestamp_seconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",role=\"ca\"}", values: "2505600x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TlsCertificateExpiring\",alertstate=\"firing\"})"
        eval_time: 6m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TlsCertificateExpiring is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_tls_certificate_expiry_timestamp_seconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",role=\"ca\"}", values: "2678400x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TlsCertificateExpiring\",alertstate=\"firing\"})"
        eval_time: 6m
        exp_samples: []
  - name: "TlsCertificateAlmostExpired fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_tls_certificate_expiry_timestamp_seconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",role=\"server\"}", values: "172800x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TlsCertificateAlmostExpired\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "TlsCertificateAlmostExpired is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_tls_certificate_expiry_timestamp_seconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",role=\"server\"}", values: "345600x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TlsCertificateAlmostExpired\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: []
  - name: "TlsReloadFailed fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_tls_reload_success{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x2 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TlsReloadFailed\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TlsReloadFailed is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_tls_reload_success{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x12 0x10"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TlsReloadFailed\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "AccountsDisagree fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_accounts_fingerprint{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "7x40"}
      - {series: "brokertrio_accounts_fingerprint{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\"}", values: "7x2 9x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AccountsDisagree\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "AccountsDisagree is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_accounts_fingerprint{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "7x3 9x40"}
      - {series: "brokertrio_accounts_fingerprint{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\"}", values: "7x2 9x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AccountsDisagree\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: []
  - name: "AuthFailures fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_auth_requests_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",result=\"refused\"}", values: "0+30x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AuthFailures\",alertstate=\"firing\"})"
        eval_time: 13m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "AuthFailures is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_auth_requests_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",result=\"refused\"}", values: "0+12x60"}
      - {series: "brokertrio_auth_requests_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",result=\"gap\"}", values: "0+900x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AuthFailures\",alertstate=\"firing\"})"
        eval_time: 13m
        exp_samples: []
