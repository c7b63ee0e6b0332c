---
- name: Wait for the automatic failover action
  ansible.builtin.command:
    argv: [/run/broker-trio-drill-await.sh, "{{ drill_folder }}/marks.jsonl", "{{ (drill_run.content | b64decode | from_json)[drill_step.whom] }}", "60"]
  environment:
    HIT: "{{ drill_hit.results[0].stdout_lines[-1] | default('') }}"
  changed_when: false
