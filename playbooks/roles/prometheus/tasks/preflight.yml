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

# A new monitor has no promtool yet. It checks each file as it is written, before Prometheus gets it.
- name: Check the inventory's alert rules
  ansible.builtin.shell:
    cmd: if command -v promtool >/dev/null; then promtool check rules /dev/stdin; fi
    stdin: "{{ rule_file.value }}"
  loop: "{{ prometheus_rule_texts | dict2items if prometheus_alerts or prometheus_rule_files else [] }}"
  loop_control: {loop_var: rule_file, label: "{{ rule_file.key }}"}
  when: rule_file.value != prometheus_untuned_texts.get(rule_file.key)
  changed_when: false
  check_mode: false
