# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/proxies.yml]
evaluation_interval: 15s
tests:
  - name: "ProxyDown fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",job=\"broker-trio\"}", values: "1x2 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(up{node_type=\"proxy\"} == 0) > bool 0"
        eval_time: 4m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "ProxyDown fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",job=\"broker-trio\"}", values: "1x40"}
      - {series: "brokertrio_ready{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\"}", values: "1x2 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(brokertrio_ready{node_type=\"proxy\"} == 0) > bool 0"
        eval_time: 4m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "ProxyDown is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",job=\"broker-trio\"}", values: "1x2 0x4 1x20"}
      - {series: "brokertrio_ready{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\"}", values: "1x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "AllProxiesDown fires"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",job=\"broker-trio\"}", values: "1x6 0x20"}
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p2\",instance=\"p2\",job=\"broker-trio\"}", values: "1x6 0x20"}
      - {series: "brokertrio_proxy_messages_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",direction=\"in\"}", values: "0+5x6"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AllProxiesDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "AllProxiesDown is silent"
    interval: 15s
    input_series:
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",job=\"broker-trio\"}", values: "1x2 0x20"}
      - {series: "up{cluster=\"c\",node_type=\"proxy\",node_id=\"p2\",instance=\"p2\",job=\"broker-trio\"}", values: "1x40"}
      - {series: "brokertrio_ready{cluster=\"c\",node_type=\"proxy\",node_id=\"p2\",instance=\"p2\"}", values: "1x40"}
      - {series: "brokertrio_proxy_messages_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",direction=\"in\"}", values: "0+5x2"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"AllProxiesDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "ProxyCallsFailing fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_proxy_calls_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",method=\"SendMessage\",code=\"20000\"}", values: "0+60x40"}
      - {series: "brokertrio_proxy_calls_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",method=\"SendMessage\",code=\"50400\"}", values: "0+40x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyCallsFailing\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "ProxyCallsFailing is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_proxy_calls_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",method=\"SendMessage\",code=\"20000\"}", values: "0+100x40"}
      - {series: "brokertrio_proxy_calls_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",method=\"SendMessage\",code=\"50400\"}", values: "0+1x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyCallsFailing\",alertstate=\"firing\"})"
        eval_time: 7m
        exp_samples: []
  - name: "ProxySaturated fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_proxy_worker_cpu_seconds_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",worker=\"1\"}", values: "0+0.1x60"}
      - {series: "brokertrio_proxy_worker_cpu_seconds_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",worker=\"2\"}", values: "0+14.7x60"}
      - {series: "brokertrio_proxy_worker_cpu_seconds_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",worker=\"3\"}", values: "0+0.1x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxySaturated\",alertstate=\"firing\"})"
        eval_time: 9m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ProxySaturated is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_proxy_worker_cpu_seconds_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",worker=\"1\"}", values: "0+12x60"}
      - {series: "brokertrio_proxy_worker_cpu_seconds_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",worker=\"2\"}", values: "0+12x60"}
      - {series: "brokertrio_proxy_worker_cpu_seconds_total{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\",worker=\"3\"}", values: "0+1x23 38+15x12"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxySaturated\",alertstate=\"firing\"})"
        eval_time: 9m
        exp_samples: []
  - name: "ProxyWithoutNameservers fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_proxy_nameservers_reachable{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\"}", values: "1x2 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyWithoutNameservers\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ProxyWithoutNameservers is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_proxy_nameservers_reachable{cluster=\"c\",node_type=\"proxy\",node_id=\"p1\",instance=\"p1\"}", values: "1x2 0x4 1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ProxyWithoutNameservers\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
