global:
  scrape_interval: 5s
  evaluation_interval: 15s
  external_labels:
    runbooks: http://127.0.0.1:9880/runbooks/ # alerts link to the console, as your browser finds it
    grafana: http://127.0.0.1:3000

rule_files:
  - rules/backups.yml
  - rules/brokers.yml
  - rules/canary.yml
  - rules/groups.yml
  - rules/monitoring.yml
  - rules/nameservers.yml
  - rules/pairs.yml
  - rules/proxies.yml
  - rules/recording.yml
  - rules/security.yml
  - rules/timers.yml
  - rules/transactions.yml

scrape_configs:
  - job_name: broker-trio
    honor_labels: true
    static_configs:
      - targets: ["cluster:9878"]
        labels: {cluster: DefaultCluster, node_type: nameserver, node_id: nameserver-1}
      - targets: ["cluster:10913", "cluster:10923"]
        labels: {cluster: DefaultCluster, node_type: broker, node_id: broker-a}
