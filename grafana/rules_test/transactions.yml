# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/transactions.yml]
evaluation_interval: 15s
tests:
  - name: "TransactionsUnanswered fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_transactions_unanswered{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",producer_group=\"shop\"}", values: "3x24"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TransactionsUnanswered\",alertstate=\"firing\"})"
        eval_time: 5m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TransactionsUnanswered is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_transactions_unanswered{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",producer_group=\"shop\"}", values: "_x16 3x8"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TransactionsUnanswered\",alertstate=\"firing\"})"
        eval_time: 5m
        exp_samples: []
  - name: "TransactionsGivenUp fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_transactions_given_up_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0x40 3x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TransactionsGivenUp\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TransactionsGivenUp is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_transactions_given_up_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "3x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TransactionsGivenUp\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
