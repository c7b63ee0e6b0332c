---
- name: Wait until the slave is in sync and every nameserver shows it
  ansible.builtin.command:
    argv: [/run/broker-trio-drill-whole.sh, "{{ drill_folder }}/marks.jsonl"]
  changed_when: false
