---
- name: Copy the fault script to these hosts
  ansible.builtin.copy:
    src: files/fault.sh
    dest: /run/broker-trio-drill.sh
    mode: "0644"
  delegate_to: "{{ drill_host }}"
  loop: "{{ drill_plan | broker_trio.cluster.drill_hosts }}"
  loop_control: {loop_var: drill_host}

- name: Arm the revert timer on each host before the fault
  ansible.builtin.command:
    argv: [sh, /run/broker-trio-drill.sh, arm, "{{ (drill_run.content | b64decode | from_json).revert_s | int }}"]
  delegate_to: "{{ drill_host }}"
  loop: "{{ drill_plan | broker_trio.cluster.drill_hosts }}"
  loop_control: {loop_var: drill_host}
  changed_when: true
