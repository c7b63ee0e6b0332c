---
- name: Fail if preflight has not run
  ansible.builtin.assert:
    that: host_now.facts is defined
    fail_msg: "run the playbook monitoring, not the role alone: it gathers the host's facts first"
    quiet: true
  run_once: true

- name: Fail if the port is in use
  ansible.builtin.assert:
    that: prometheus_taken in ['', 'prometheus.service']
    fail_msg: "port {{ prometheus_port }} is taken by {{ prometheus_taken }}: stop that process, or change prometheus_port"
    quiet: true
