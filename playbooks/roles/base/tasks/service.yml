---
- name: Apply kernel settings and firewall
  broker_trio.cluster.rmq_files:
    apply: "{{ base_sysctl_apply + (base_firewall_apply if base_firewall | bool else []) }}"
  register: base_effect

- name: Open the cluster's ports in firewalld or ufw # our table, which is in place now, restricts their sources
  ansible.builtin.include_tasks: {file: "{{ role_path }}/../../tasks/manager_ports.yml", apply: {tags: [base_service]}}
  vars:
    manager: "{{ host_now.facts.firewall | default({}) }}"
    manager_changes: "{{ manager | broker_trio.cluster.port_changes(base_manager_ports if base_firewall | bool else []) }}"
  when: (manager_changes.open + manager_changes.close) | length > 0

- name: Remove the firewall if it is disabled
  when: not base_firewall | bool
  block:
    - name: Check for the firewall unit
      ansible.builtin.stat:
        path: /etc/systemd/system/broker-trio-firewall.service
      register: base_left

    - name: Stop the firewall unit, which removes its nftables table
      ansible.builtin.systemd_service:
        name: broker-trio-firewall.service
        state: stopped
        enabled: false
      when: base_left.stat.exists

    - name: Remove the firewall's files
      broker_trio.cluster.rmq_gone:
        paths: "{{ base_firewall_files | map(attribute='path') | list + base_firewall_traces }}"
