---
- name: Apply kernel settings and firewall
  broker_trio.cluster.rmq_files:
    apply: "{{ base_sysctl_apply + (base_firewall_apply if base_firewall | bool else []) }}"
  register: base_effect

- name: End here if our firewall is unchanged and the only one
  ansible.builtin.meta: end_role
  when: base_firewall | bool and base_effect is not changed and host_now.facts.firewall.manager | default('') == ''

- name: Open the cluster's ports in firewalld or ufw # our table, which is in place now, restricts their sources
  ansible.builtin.include_role: {name: broker_trio.cluster.common, tasks_from: manager_ports.yml, apply: {tags: [base_service]}}
  vars:
    manager: "{{ host_now.facts.firewall | default({}) }}"
    manager_changes: "{{ manager | broker_trio.cluster.port_changes(base_manager_ports if base_firewall | bool else []) }}"
  when: (manager_changes.open + manager_changes.close) | length > 0

- name: Remove the firewall if it is disabled
  ansible.builtin.include_tasks: {file: disable_firewall.yml, apply: {tags: [base_service]}}
  when: not base_firewall | bool
