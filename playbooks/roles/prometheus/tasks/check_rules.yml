---
# A new monitor has no promtool yet. It checks each file as it is written, before Prometheus gets it.
- name: Check the inventory's alert rules
  ansible.builtin.shell:
    cmd: if command -v promtool >/dev/null; then promtool check rules /dev/stdin; fi
    stdin: "{{ rule_file.value }}"
  loop: "{{ prometheus_rule_texts | dict2items }}"
  loop_control: {loop_var: rule_file, label: "{{ rule_file.key }}"}
  when: rule_file.value != prometheus_untuned_texts.get(rule_file.key)
  changed_when: false
  check_mode: false
