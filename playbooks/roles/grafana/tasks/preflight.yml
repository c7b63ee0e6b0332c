---
- name: Fail if preflight has not run
  ansible.builtin.assert:
    that: host_now.facts is defined
    fail_msg: "run the playbook monitoring, not the role alone: it gathers the host's facts first"
    quiet: true
  run_once: true

- name: Fail if the package directory is empty
  ansible.builtin.assert:
    that: query('ansible.builtin.fileglob', grafana_package ~ '/*' ~ my_system.grafana.extension) | length > 0
    fail_msg: "grafana_package: {{ grafana_package }} has no {{ my_system.grafana.extension }} file; put Grafana and its dependencies there"
    quiet: true
  when: grafana_package | length > 0
