# Written by `python -m grafana.src`: change grafana/src instead.
rule_files: [../rules/recording.yml, ../rules/pairs.yml]
evaluation_interval: 15s
tests:
  - name: "BrokerSlaveDown fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_replicas{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",state=\"attached\"}", values: "0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"BrokerSlaveDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "BrokerSlaveDown is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_replicas{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",state=\"attached\"}", values: "0x6 1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"BrokerSlaveDown\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
  - name: "LearnerNotReady fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_learner_ready{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"LearnerNotReady\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "LearnerNotReady is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_learner_ready{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0x30 1x30"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"LearnerNotReady\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "SendsRefusedNoSlave fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_sends_refused_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",reason=\"no_slave\"}", values: "0+10x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"SendsRefusedNoSlave\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "SendsRefusedNoSlave is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_sends_refused_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",reason=\"role\"}", values: "0+10x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"SendsRefusedNoSlave\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: []
  - name: "SyncReplicationTimeouts fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_receipts_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",durability=\"slave_timeout\"}", values: "0+10x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"SyncReplicationTimeouts\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "SyncReplicationTimeouts is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_receipts_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",durability=\"replicated_disk\"}", values: "0+10x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"SyncReplicationTimeouts\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: []
  - name: "ReplicationLag fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_lag_bytes{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",replica=\"2\"}", values: "70000000+1000x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicationLag\",alertstate=\"firing\"})"
        eval_time: 6m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ReplicationLag is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_lag_bytes{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",replica=\"2\"}", values: "90000000-100000x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicationLag\",alertstate=\"firing\"})"
        eval_time: 6m
        exp_samples: []
  - name: "ReplicationStalled fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_lag_bytes{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",replica=\"2\"}", values: "500x60"}
      - {series: "brokertrio_replication_last_ack_timestamp_seconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",replica=\"2\"}", values: "0x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicationStalled\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ReplicationStalled is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_lag_bytes{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",replica=\"2\"}", values: "500x60"}
      - {series: "brokertrio_replication_last_ack_timestamp_seconds{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",replica=\"2\"}", values: "0+15x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicationStalled\",alertstate=\"firing\"})"
        eval_time: 3m
        exp_samples: []
  - name: "ReplicationPeerRefused fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_refused_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",reason=\"key\"}", values: "0+1x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicationPeerRefused\",alertstate=\"firing\"})"
        eval_time: 5m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ReplicationPeerRefused is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_refused_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\",reason=\"key\"}", values: "3x40"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicationPeerRefused\",alertstate=\"firing\"})"
        eval_time: 5m
        exp_samples: []
  - name: "PairDegraded fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_copies_min{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x200"}
      - {series: "brokertrio_copies_wanted{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "2x200"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairDegraded\",alertstate=\"firing\"})"
        eval_time: 40m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "PairDegraded is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_copies_min{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x200"}
      - {series: "brokertrio_copies_wanted{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x200"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairDegraded\",alertstate=\"firing\"})"
        eval_time: 40m
        exp_samples: []
  - name: "DivergentTailCut fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_cut_bytes_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "0x40 900x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"DivergentTailCut\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(increase(brokertrio_replication_cut_bytes_total{}[10m]) > 0) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "DivergentTailCut fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_cut_bytes_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "stale _x40 900x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"DivergentTailCut\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(last_over_time(brokertrio_replication_cut_bytes_total{}[2m15s]) > 0 unless  last_over_time(brokertrio_replication_cut_bytes_total{}[2m15s] offset 10m) unless  (last_over_time(brokertrio_replication_cut_bytes_total{}[2m15s]) == last_over_time(brokertrio_replication_cut_bytes_total{}[1d] offset 10m) unless on (cluster, instance) up{} offset 10m == 1)) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "DivergentTailCut is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_replication_cut_bytes_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "900x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"DivergentTailCut\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "PairTookOver fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_automatic_orders_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"takeover\",cause=\"master_dead\"}", values: "0x40 1x20"}
      - {series: "brokertrio_automatic_order_epoch{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"takeover\",cause=\"master_dead\"}", values: "0x40 7x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairTookOver\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(increase(brokertrio_automatic_orders_total{order=\"takeover\"}[10m]) > 0) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "PairTookOver fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_automatic_orders_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"takeover\",cause=\"master_dead\"}", values: "stale _x40 1x20"}
      - {series: "brokertrio_automatic_order_epoch{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"takeover\",cause=\"master_dead\"}", values: "stale _x40 7x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairTookOver\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[2m15s]) > 0 unless  last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[2m15s] offset 10m) unless  (last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[2m15s]) == last_over_time(brokertrio_automatic_orders_total{order=\"takeover\"}[1d] offset 10m) unless on (cluster, instance) up{} offset 10m == 1)) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "PairTookOver is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_automatic_orders_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"takeover\",cause=\"master_dead\"}", values: "1x60"}
      - {series: "brokertrio_automatic_order_epoch{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"takeover\",cause=\"master_dead\"}", values: "7x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairTookOver\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "PairWentOnAlone fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_automatic_orders_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"degrade\",cause=\"slave_gone\"}", values: "0x40 1x20"}
      - {series: "brokertrio_automatic_order_epoch{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"degrade\",cause=\"slave_gone\"}", values: "0x40 7x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairWentOnAlone\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(increase(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[10m]) > 0) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "PairWentOnAlone fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_automatic_orders_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"degrade\",cause=\"slave_gone\"}", values: "stale _x40 1x20"}
      - {series: "brokertrio_automatic_order_epoch{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"degrade\",cause=\"slave_gone\"}", values: "stale _x40 7x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairWentOnAlone\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
      - expr: "count(last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[2m15s]) > 0 unless  last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[2m15s] offset 10m) unless  (last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[2m15s]) == last_over_time(brokertrio_automatic_orders_total{order=\"degrade\",cause!=\"slave_stopped\"}[1d] offset 10m) unless on (cluster, instance) up{} offset 10m == 1)) > bool 0"
        eval_time: 12m
        exp_samples: [{labels: "{}", value: 1}]
  - name: "PairWentOnAlone is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_automatic_orders_total{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"degrade\",cause=\"slave_gone\"}", values: "1x60"}
      - {series: "brokertrio_automatic_order_epoch{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\",order=\"degrade\",cause=\"slave_gone\"}", values: "7x60"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"PairWentOnAlone\",alertstate=\"firing\"})"
        eval_time: 12m
        exp_samples: []
  - name: "FloatingAddressMissing fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_floating_address_held{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x4 0x40"}
      - {series: "brokertrio_master{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x45"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"FloatingAddressMissing\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "FloatingAddressMissing is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_floating_address_held{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0x45"}
      - {series: "brokertrio_master{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0x45"}
      - {series: "brokertrio_floating_address_held{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "1x28 0x3 1x13"}
      - {series: "brokertrio_master{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "1x45"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"FloatingAddressMissing\",alertstate=\"firing\"})"
        eval_time: 8m
        exp_samples: []
  - name: "TakeoverOff fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_takeover_armed{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "0x270"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TakeoverOff\",alertstate=\"firing\"})"
        eval_time: 65m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "TakeoverOff is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_takeover_armed{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a1\"}", values: "1x60 0x210"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"TakeoverOff\",alertstate=\"firing\"})"
        eval_time: 65m
        exp_samples: []
  - name: "MasterUnreachable fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_ns_master_unreachable_seconds{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\",broker_name=\"a\"}", values: "0+15x20"}
      - {series: "brokertrio_ns_master_unreachable_seconds{cluster=\"c\",node_type=\"nameserver\",node_id=\"n2\",instance=\"n2\",broker_name=\"a\"}", values: "0+15x20"}
      - {series: "brokertrio_ns_record_members{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\",broker_name=\"a\"}", values: "1x20"}
      - {series: "brokertrio_ns_record_members{cluster=\"c\",node_type=\"nameserver\",node_id=\"n2\",instance=\"n2\",broker_name=\"a\"}", values: "1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MasterUnreachable\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: [{labels: "{severity=\"page\"}", value: 1}]
  - name: "MasterUnreachable is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_ns_master_unreachable_seconds{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\",broker_name=\"a\"}", values: "0+15x20"}
      - {series: "brokertrio_ns_master_unreachable_seconds{cluster=\"c\",node_type=\"nameserver\",node_id=\"n2\",instance=\"n2\",broker_name=\"a\"}", values: "0x20"}
      - {series: "brokertrio_ns_record_members{cluster=\"c\",node_type=\"nameserver\",node_id=\"n1\",instance=\"n1\",broker_name=\"a\"}", values: "1x20"}
      - {series: "brokertrio_ns_record_members{cluster=\"c\",node_type=\"nameserver\",node_id=\"n2\",instance=\"n2\",broker_name=\"a\"}", values: "1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"MasterUnreachable\",alertstate=\"firing\"})"
        eval_time: 2m
        exp_samples: []
  - name: "ReplicaCutOff fires"
    interval: 15s
    input_series:
      - {series: "brokertrio_takeover_cut_off{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "1x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicaCutOff\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: [{labels: "{severity=\"ticket\"}", value: 1}]
  - name: "ReplicaCutOff is silent"
    interval: 15s
    input_series:
      - {series: "brokertrio_takeover_cut_off{cluster=\"c\",node_type=\"broker\",node_id=\"a\",instance=\"a2\"}", values: "1x6 0x20"}
    promql_expr_test:
      - expr: "count by (severity) (ALERTS{alertname=\"ReplicaCutOff\",alertstate=\"firing\"})"
        eval_time: 4m
        exp_samples: []
