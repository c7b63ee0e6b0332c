---
- name: Wait until Prometheus has loaded the rules
  broker_trio.cluster.rmq_page:
    url: "http://{{ my_address | broker_trio.cluster.join_address(prometheus_port) }}/metrics"
    python: "{{ host_now.facts.interpreter }}"
    contains: prometheus_config_last_reload_successful 1
  when: not ansible_check_mode
