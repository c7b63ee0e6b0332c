# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/timers.yml]
evaluation_interval: 15s
tests:
  - name: "TimersLate fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_timer_dequeue_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "90000x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TimersLate\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TimersLate is silent"
    interval: 15s
    input_series:
      - {series: "rocketmq_timer_dequeue_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "50000x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TimersLate\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "TimersNearLimit fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_timers_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0.9x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TimersNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TimersNearLimit is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_timers_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0.7x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TimersNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
