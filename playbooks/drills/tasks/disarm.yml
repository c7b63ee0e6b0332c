---
- name: Disarm the reverts
  ansible.builtin.command:
    argv: [sh, /run/broker-trio-drill.sh, disarm]
  delegate_to: "{{ drill_host }}"
  loop: "{{ drill_plan | default([]) | broker_trio.cluster.drill_hosts }}"
  loop_control: {loop_var: drill_host}
  changed_when: true
  ignore_unreachable: true
