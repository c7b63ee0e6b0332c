---
- name: Write the node exporter's arguments
  broker_trio.cluster.rmq_files:
    files:
      - path: /etc/default/prometheus-node-exporter
        validate: sh -n %s
        content: |
          # Written by broker-trio's playbooks: set node_exporter_arguments instead.
          {{ node_exporter_words | broker_trio.cluster.arguments_variable }}
