---
- name: Inject the fault
  ansible.builtin.command:
    argv: "{{ ['sh', '/run/broker-trio-drill.sh'] + drill_target.words + drill_request.arguments }}"
  delegate_to: "{{ drill_target.host }}"
  loop: "{{ drill_plan[drill_request.step].targets }}"
  loop_control: {loop_var: drill_target, label: "{{ drill_person | bool | ternary('…', drill_target.host) }}"}
  register: drill_hit
  changed_when: true

- name: Reply with the time of the fault on its host
  ansible.builtin.set_fact:
    drill_reply:
      hit_ms: "{{ drill_hit.results[0].stdout_lines[-1] | default(0) | int }}"

- name: Tell the operator where the hints are
  ansible.builtin.debug:
    msg: Make sends succeed again. One hint a minute is added to {{ inventory_hostname }}:{{ drill_directory }}/hints.txt
  when: drill_person | bool
