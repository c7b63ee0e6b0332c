# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: recording
    interval: 15s
    rules:
      - record: "broker:rocketmq_messages_in:rate1m"
        expr: "sum by (cluster, node_id) (rate(rocketmq_messages_in_total{is_system=\"false\"}[1m]) or irate(rocketmq_messages_in_total{is_system=\"false\"}[135s]) and rocketmq_messages_in_total{is_system=\"false\"})"
      - record: "instance:brokertrio_store_disk_headroom:ratio"
        expr: "brokertrio_store_filesystem_avail_bytes{area=\"commitlog\"} / ignoring (area) brokertrio_store_filesystem_size_bytes{area=\"commitlog\"} - (1 - brokertrio_store_disk_limit_ratio)"
      - record: "cluster:brokertrio_ns_route_tables:count"
        expr: "count by (cluster) (count_values by (cluster) (\"table\", brokertrio_ns_route_fingerprint))"
      - record: "broker:rocketmq_consumer_lag:messages"
        expr: "max by (cluster, node_id, topic, consumer_group) (rocketmq_consumer_lag_messages and on (cluster, instance) brokertrio_broker_info{role=\"master\"}) or max by (cluster, node_id, topic, consumer_group) (rocketmq_consumer_lag_messages)"
      - record: "broker:rocketmq_consumer_lag:seconds"
        expr: "(max by (cluster, node_id, topic, consumer_group) (rocketmq_consumer_lag_latency_milliseconds and on (cluster, instance) brokertrio_broker_info{role=\"master\"}) or max by (cluster, node_id, topic, consumer_group) (rocketmq_consumer_lag_latency_milliseconds)) / 1000"
      - record: "group:rocketmq_consumer_lag:messages"
        expr: "sum by (cluster, topic, consumer_group) (broker:rocketmq_consumer_lag:messages)"
      - record: "group:rocketmq_consumer_lag:seconds"
        expr: "max by (cluster, topic, consumer_group) (broker:rocketmq_consumer_lag:seconds)"
      - record: "instance:brokertrio_automatic_order_epoch:at_host_loss"
        expr: "brokertrio_automatic_order_epoch > 0 and on (cluster, node_id) (ALERTS{alertname=\"HostDown\",alertstate=\"firing\"} unless ALERTS{alertname=\"HostDown\",alertstate=\"firing\"} offset 2m)"
      - record: "cluster:up_just_missed:count"
        expr: "count by (cluster) (up == 0 and idelta(up[135s]) < 0)"
