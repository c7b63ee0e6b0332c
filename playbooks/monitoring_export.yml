---
# Gives an existing Prometheus its files (prometheus_export_dir), and an existing Grafana its dashboards (grafana_url).
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars: {preflight_once: true}

- name: Existing monitoring
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  vars_files: [vars/cluster.yml]
  vars:
    export_wanted: >-
      {{ ['prometheus'] * (prometheus_export_dir | default('', true) | length > 0) + ['grafana'] * (grafana_url | default('', true) | length > 0) }}
  tags: [monitoring_export]
  tasks:
    - name: End here if no export is wanted
      ansible.builtin.meta: end_play
      when: export_wanted | length == 0 and export_optional | default(false)

    - name: Fail if there is nothing to export
      ansible.builtin.fail:
        msg: set prometheus_export_dir for an existing Prometheus, or grafana_url for an existing Grafana
      when: export_wanted | length == 0
      run_once: true

    - name: Export
      ansible.builtin.include_tasks: {file: "tasks/export_{{ export_kind }}.yml", apply: {tags: [monitoring_export]}}
      loop: "{{ export_wanted }}"
      loop_control: {loop_var: export_kind}
      when: inventory_hostname == ansible_play_hosts[0]
