---
# Installs Prometheus, Alertmanager and Grafana's files on monitors, and a node exporter on every host if there are monitors.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  when: preflight_passed is not defined

- name: Gather facts of monitors
  hosts: monitors
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: &monitoring
    # Computed from the inventory; not for operators to set.
    my_address: "{{ hostvars[inventory_hostname] | bt_address_of }}"
    monitor_addresses: >-
      {{ groups['monitors'] | map('extract', hostvars) | map('bt_address_of') | list }}
    my_monitoring_ports:
      - "{{ node_exporter_port | default(9100) }}"
      - "{{ prometheus_port | default(9090) }}"
      - "{{ alertmanager_port | default(9093) }}"
  tags: [always]
  tasks:
    - name: Gather host facts
      rmq_host:
        ports: "{{ my_monitoring_ports }}"
        address: "{{ my_address }}"
        peers: "{{ hostvars | bt_names_to_ask(groups, inventory_hostname) }}"
        python: "{{ runtime_python | default('', true) }}"
        controller_time: "{{ now(utc=true).timestamp() }}"
      register: host_read

    - name: Store the host facts
      ansible.builtin.set_fact:
        host_now: "{{ host_read }}"

- name: Node exporters
  hosts: "{{ 'nameservers:brokers:monitors' if groups['monitors'] | default([]) else 'monitors' }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: *monitoring
  pre_tasks: # before the roles change anything
    - name: Protect an existing configuration of Prometheus
      rmq_foreign:
        package: prometheus
        paths: [/etc/prometheus/prometheus.yml, /etc/default/prometheus]
        replace: "{{ monitoring_replace_files | default(false) | bool }}"
      when: "'monitors' in group_names"
      tags: [prometheus_configure]

    - name: Protect an existing configuration of Alertmanager
      rmq_foreign:
        package: prometheus-alertmanager
        paths: [/etc/prometheus/alertmanager.yml, /etc/default/prometheus-alertmanager]
        replace: "{{ monitoring_replace_files | default(false) | bool }}"
      when: "'monitors' in group_names"
      tags: [alertmanager_configure]

    - name: Protect an existing configuration of the node exporter
      rmq_foreign:
        package: prometheus-node-exporter
        paths: [/etc/default/prometheus-node-exporter]
        replace: "{{ monitoring_replace_files | default(false) | bool }}"
      tags: [node_exporter_configure]
  roles:
    - role: base
    - role: node_exporter
  post_tasks:
    - name: Make units wait for their address after a reboot
      ansible.builtin.include_tasks: {file: tasks/patient_units.yml, apply: {tags: [node_exporter_service]}}
      vars: {patient_units: [prometheus-node-exporter.service]}
      tags: [node_exporter_service]

- name: Monitors
  hosts: monitors
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: *monitoring
  roles:
    - role: alertmanager
    - role: prometheus
    - role: grafana
  post_tasks:
    - name: Make units wait for their address after a reboot
      ansible.builtin.include_tasks: {file: tasks/patient_units.yml, apply: {tags: [alertmanager_service, prometheus_service]}}
      vars: {patient_units: [prometheus-alertmanager.service, prometheus.service]}
      tags: [alertmanager_service, prometheus_service]
