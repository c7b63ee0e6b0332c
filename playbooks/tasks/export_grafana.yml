---
# Gives an existing Grafana the data source and the dashboards, from the controller through its HTTP API.
- name: Export to Grafana
  broker_trio.cluster.rmq_grafana:
    url: "{{ grafana_url }}"
    token: "{{ grafana_token }}"
    ca_file: "{{ grafana_ca_file | expanduser | broker_trio.cluster.operator_path if grafana_ca_file | default('') else omit }}"
    source_name: Broker Trio {{ cluster_name }}
    source_url: >-
      {{ grafana_prometheus_url | default('') or 'http://' ~ monitor | broker_trio.cluster.address_of
      | broker_trio.cluster.join_address(monitor.prometheus_port | default(9090)) }}
    scrape_interval: "{{ prometheus_scrape_interval | default('5s') | broker_trio.cluster.option_value('prometheus_scrape_interval') }}"
    dashboards: "{{ query('ansible.builtin.fileglob', 'grafana/dashboards/*.json' | broker_trio.cluster.shipped_path) | sort }}"
  delegate_to: localhost
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
    monitor: "{{ hostvars[groups['monitors'][0]] }}"
