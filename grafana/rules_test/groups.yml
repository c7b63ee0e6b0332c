# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/groups.yml]
evaluation_interval: 15s
tests:
  - name: "ConsumerLagAge fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "400000x100"}
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "100+5x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerLagAge\",alertstate=\"firing\"})"
        eval_time: 20m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ConsumerLagAge is silent"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "400000x100"}
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "9000-5x100"}
      - {series: "rocketmq_consumer_lag_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\"}", values: "400000x100"}
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\"}", values: "3x100"}
      - {series: "rocketmq_consumer_queueing_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\"}", values: "0x100"}
      - {series: "brokertrio_pop_leases{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\",state=\"waiting\"}", values: "3x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerLagAge\",alertstate=\"firing\"})"
        eval_time: 20m
        exp_samples: []
  - name: "ConsumerLagHuge fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "2000000x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerLagHuge\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ConsumerLagHuge is silent"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "900000x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerLagHuge\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: []
  - name: "ConsumerGroupEmpty fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "5x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerGroupEmpty\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ConsumerGroupEmpty is silent"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "5x100"}
      - {series: "rocketmq_consumer_connections{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",consumer_group=\"billing\"}", values: "1x100"}
      - {series: "rocketmq_consumer_lag_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\"}", values: "5x100"}
      - {series: "rocketmq_messages_out_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\"}", values: "0+5x100"}
      - {series: "brokertrio_pop_leases{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\",state=\"in_flight\"}", values: "5x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerGroupEmpty\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: []
  - name: "ConsumerSubscriptionsDiffer fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_subscriptions{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",consumer_group=\"billing\"}", values: "2x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerSubscriptionsDiffer\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ConsumerSubscriptionsDiffer is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_subscriptions{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",consumer_group=\"billing\"}", values: "_x40 2x10 stale"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerSubscriptionsDiffer\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: []
  - name: "ConsumerFilterWaitLong fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_filter_wait_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",consumer_group=\"billing\"}", values: "0+0.025x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerFilterWaitLong\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "ConsumerFilterWaitLong is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_filter_wait_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",consumer_group=\"billing\"}", values: "_x40 0+0.025x18 stale"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ConsumerFilterWaitLong\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: []
  - name: "DeadLetters fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_send_to_dlq_messages_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "0x40 3x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"DeadLetters\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(increase(rocketmq_send_to_dlq_messages_total{}[10m]) > 0) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "DeadLetters fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_send_to_dlq_messages_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "_x40 3x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"DeadLetters\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(last_over_time(rocketmq_send_to_dlq_messages_total{}[2m15s]) > 0 unless  last_over_time(rocketmq_send_to_dlq_messages_total{}[2m15s] offset 10m) unless  (last_over_time(rocketmq_send_to_dlq_messages_total{}[2m15s]) == last_over_time(rocketmq_send_to_dlq_messages_total{}[1d] offset 10m) unless on (cluster, instance) up{} offset 10m == 1)) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "DeadLetters is silent"
    interval: 15s
    input_series:
      - {series: "rocketmq_send_to_dlq_messages_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "3x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"DeadLetters\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "MessagesSkipped fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_skipped_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\",cause=\"retention\"}", values: "5x100 120x30"}
      - {series: "brokertrio_consumer_offset{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "7x130"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MessagesSkipped\",alertstate=\"firing\"})"
        eval_time: 30m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(max by (cluster, node_id, topic, consumer_group, cause)(brokertrio_consumer_skipped_messages{cause!~\"reset|unselected\"}) - max by (cluster, node_id, topic, consumer_group, cause)(max_over_time(brokertrio_consumer_skipped_messages{cause!~\"reset|unselected\"}[1h] offset 15m)) > 0) > bool 0"
        eval_time: 30m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "MessagesSkipped fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_skipped_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\",cause=\"started_later\"}", values: "_x100 120x30"}
      - {series: "brokertrio_consumer_offset{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "7x130"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MessagesSkipped\",alertstate=\"firing\"})"
        eval_time: 30m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(max by (cluster, node_id, topic, consumer_group, cause)(brokertrio_consumer_skipped_messages{cause!~\"reset|unselected\"}) unless  max by (cluster, node_id, topic, consumer_group, cause)(max_over_time(brokertrio_consumer_skipped_messages{cause!~\"reset|unselected\"}[1h] offset 15m))) > bool 0"
        eval_time: 30m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "MessagesSkipped is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_consumer_skipped_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\",cause=\"reset\"}", values: "_x100 120x30"}
      - {series: "brokertrio_consumer_skipped_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\",cause=\"unselected\"}", values: "_x100 120x30"}
      - {series: "brokertrio_consumer_skipped_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\",cause=\"retention\"}", values: "5x40 stale _x30 5x60"}
      - {series: "brokertrio_consumer_offset{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "7x130"}
      - {series: "brokertrio_consumer_skipped_messages{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\",cause=\"started_later\"}", values: "_x100 120x30"}
      - {series: "brokertrio_consumer_offset{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"popping\"}", values: "_x100 120x30"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MessagesSkipped\",alertstate=\"firing\"})"
        eval_time: 30m
        exp_samples: []
  - name: "RetentionEatsUnread fires"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "9000000x100"}
      - {series: "rocketmq_storage_message_reserve_time_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "10000000x100"}
      - {series: "brokertrio_store_expired_files_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",cause=\"age\"}", values: "0+1x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"RetentionEatsUnread\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "RetentionEatsUnread is silent"
    interval: 15s
    input_series:
      - {series: "rocketmq_consumer_lag_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "9000000x100"}
      - {series: "rocketmq_storage_message_reserve_time_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "10000000x100"}
      - {series: "brokertrio_store_expired_files_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",cause=\"age\"}", values: "0x100"}
      - {series: "rocketmq_consumer_lag_latency_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"keeping\",instance=\"k1\",topic=\"orders\",consumer_group=\"billing\"}", values: "9000000x100"}
      - {series: "rocketmq_storage_message_reserve_time_milliseconds{cluster=\"c\",node_type=\"broker\",node_id=\"keeping\",instance=\"k1\"}", values: "10000000x100"}
      - {series: "brokertrio_store_expired_files_total{cluster=\"c\",node_type=\"broker\",node_id=\"keeping\",instance=\"k1\",cause=\"age\"}", values: "0+1x100"}
      - {series: "brokertrio_store_keeps_unread{cluster=\"c\",node_type=\"broker\",node_id=\"keeping\",instance=\"k1\"}", values: "1x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"RetentionEatsUnread\",alertstate=\"firing\"})"
        eval_time: 15m
        exp_samples: []
  - name: "GroupHoldsLog fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_store_kept_expired{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "1x100"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"GroupHoldsLog\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "GroupHoldsLog is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_store_kept_expired{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "1x5 stale"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"GroupHoldsLog\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "PopLeasesNearLimit fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_pop_leases_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "0.9x60"}
      - {series: "brokertrio_pop_table_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0.2x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PopLeasesNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(brokertrio_pop_leases_used_ratio{} > 0.8) > bool 0"
        eval_time: 8m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "PopLeasesNearLimit fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_pop_leases_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "0.5x60"}
      - {series: "brokertrio_pop_table_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0.9x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PopLeasesNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(topk by (cluster, node_id)(1, brokertrio_pop_leases_used_ratio{}) and on (cluster, node_id) brokertrio_pop_table_used_ratio{} > 0.8) > bool 0"
        eval_time: 8m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "PopLeasesNearLimit is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_pop_leases_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",topic=\"orders\",consumer_group=\"billing\"}", values: "0.7x60"}
      - {series: "brokertrio_pop_table_used_ratio{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0.7x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PopLeasesNearLimit\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
