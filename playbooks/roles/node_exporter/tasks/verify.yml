---
- name: Fetch the node exporter's metrics
  broker_trio.cluster.rmq_page:
    url: "http://{{ my_address | broker_trio.cluster.join_address(node_exporter_port) }}/metrics"
    python: "{{ host_now.facts.interpreter }}"
  when: not ansible_check_mode
