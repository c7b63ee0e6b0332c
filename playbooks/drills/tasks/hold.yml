---
- name: Hold the fault, and fail if its impact exceeds the plan
  ansible.builtin.shell:
    cmd: >-
      end=$(($(date +%s%3N) + {{ drill_person | bool | ternary(0, (drill_step.seconds * 1000) | int) }}));
      while [ "$(date +%s%3N)" -lt "$end" ]; do
      if grep -q '"name":"beyond"' {{ drill_folder }}/marks.jsonl; then
      sed -n 's/.*"name":"beyond","text":"\([^"]*\)".*/\1/p' {{ drill_folder }}/marks.jsonl >&2; exit 1; fi; sleep 0.2; done
  changed_when: false
