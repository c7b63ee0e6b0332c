---
- name: Verify that the firewall covers every cluster port
  ansible.builtin.command:
    argv: [nft, list, table, inet, broker_trio]
  register: base_table
  changed_when: false
  check_mode: false
  failed_when: base_table.rc != 0 or base_ports | map('string') | reject('in', base_table.stdout) | length > 0
  when: base_firewall | bool and not ansible_check_mode and (base_effect is not defined or base_effect is changed)
