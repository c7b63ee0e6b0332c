---
- name: Fail if preflight has not run
  ansible.builtin.assert:
    that: host_now.facts is defined
    fail_msg: "run the playbook monitoring, not the role alone: it gathers the host's facts first"
    quiet: true
  run_once: true

- name: Fail if the port is in use
  ansible.builtin.assert:
    that: node_exporter_taken in ['', 'prometheus-node-exporter.service']
    fail_msg: "port {{ node_exporter_port }} is taken by {{ node_exporter_taken }}: stop that process, or change node_exporter_port"
    quiet: true
