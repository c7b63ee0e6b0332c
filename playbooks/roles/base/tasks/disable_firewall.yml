---
# Removes the firewall of a host with base_firewall: false.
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
