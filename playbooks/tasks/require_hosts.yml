---
# For playbooks without preflight. hosts_read names the registered response of rmq_host, and
# hosts_need the reason.
- name: Fail if a host is down
  ansible.builtin.assert:
    that: hosts_lost | length == 0
    fail_msg: "{{ groups | broker_trio.cluster.down_host_refusal(hosts_lost, [hosts_need]) | join('\n') }}"
    quiet: true
  run_once: true
  vars:
    hosts_lost: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr(hosts_read ~ '.unreachable', 'defined') | map(attribute='inventory_hostname') }}
