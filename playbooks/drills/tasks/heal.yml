---
# Hosts that cannot be reached are passed over: the ledger's verdict then says what the pair lacks.
- name: Power on the hosts that were powered off
  ansible.builtin.command:
    cmd: "{{ drill_poweron_command }} {{ drill_host }}"
  delegate_to: localhost
  become: false
  vars: {ansible_become: false} # the inventory's variable would override the keyword
  loop: "{{ drill_plan | default([]) | broker_trio.cluster.drill_hosts_with_fault('poweroff') }}"
  loop_control: {loop_var: drill_host}
  changed_when: true
  when: drill_poweron_command is defined

- name: List the hosts to power on by hand
  ansible.builtin.debug:
    msg: >-
      power on {{ drill_plan | default([]) | broker_trio.cluster.drill_hosts_with_fault('poweroff') | join(', ') }} now: the drill waits {{ drill_boot
      | default(300) }} s
  when: drill_poweron_command is not defined and drill_plan | default([]) | broker_trio.cluster.drill_hosts_with_fault('poweroff') | length > 0

- name: Wait for the hosts that were powered off
  ansible.builtin.wait_for_connection:
    timeout: "{{ drill_boot | default(300) | broker_trio.cluster.play_amount('drill_boot') }}"
  delegate_to: "{{ drill_host }}"
  loop: "{{ drill_plan | default([]) | broker_trio.cluster.drill_hosts_with_fault('poweroff') }}"
  loop_control: {loop_var: drill_host}
  failed_when: false

- name: Copy the fault script again to the hosts that were powered off
  ansible.builtin.copy:
    src: files/fault.sh
    dest: /run/broker-trio-drill.sh
    mode: "0644"
  delegate_to: "{{ drill_host }}"
  loop: "{{ drill_plan | default([]) | broker_trio.cluster.drill_hosts_with_fault('poweroff') }}"
  loop_control: {loop_var: drill_host}
  ignore_unreachable: true

- name: Undo every fault
  ansible.builtin.command:
    argv: [sh, /run/broker-trio-drill.sh, heal]
  delegate_to: "{{ drill_host }}"
  loop: "{{ drill_plan | default([]) | broker_trio.cluster.drill_hosts }}"
  loop_control: {loop_var: drill_host}
  changed_when: true
  ignore_unreachable: true
