---
# The fault is noted before it happens, so that a recovery never looks shorter than it was. The host's own time of
# the fault is noted with the next order, or with the wait for one.
- name: Record the fault
  ansible.builtin.shell:
    cmd: >-
      printf '{"at_ms":%s,"name":"%s","text":"%s"}\n' "$(date +%s%3N)" {{ (drill_step.do == 'start') | ternary('started', 'fault') }}
      '{{ drill_step.do }} {{ drill_step.whom }}' >> {{ drill_folder }}/marks.jsonl
  changed_when: true

- name: Inject the fault
  ansible.builtin.command:
    argv: "{{ ['/run/broker-trio-drill.sh'] + drill_target.words }}"
  delegate_to: "{{ drill_target.host }}"
  loop: "{{ drill_step.targets }}"
  loop_control: {loop_var: drill_target, label: "{{ drill_person | bool | ternary('…', drill_target.host) }}"}
  register: drill_hit
  changed_when: true
