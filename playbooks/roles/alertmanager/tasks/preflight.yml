---
- name: Fail if preflight has not run
  ansible.builtin.assert:
    that: host_now.facts is defined
    fail_msg: "run the playbook monitoring, not the role alone: it gathers the host's facts first"
    quiet: true
  run_once: true

- name: Fail if the port is in use
  ansible.builtin.assert:
    that: alertmanager_taken in ['', 'prometheus-alertmanager.service']
    fail_msg: "port {{ alertmanager_port }} is taken by {{ alertmanager_taken }}: stop that process, or change alertmanager_port"
    quiet: true
