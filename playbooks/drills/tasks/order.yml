---
# With `human`, a person has to find out that a promotion is needed. Orders that prepare a fault are still given here.
- name: Retry the failover command until it succeeds
  ansible.builtin.command:
    argv: >-
      {{ ['/run/broker-trio-drill-order.sh', drill_folder ~ '/marks.jsonl', mark, '60', (drill_step.do == 'refused') | ternary('3', '0'), broker_program]
         + drill_step.command + ['--replica', replicas, '-n', nameserver_addresses | join(';'), '--timeout', '2', '--yes', '--json'] }}
  environment:
    HIT: "{{ drill_hit.results[0].stdout_lines[-1] | default('') }}"
  vars:
    mark: "{{ (drill_step.do == 'promote') | ternary('promoted', drill_step.do) }}"
    replicas: "{{ (drill_run.content | b64decode | from_json).replicas.values() | join(';') }}"
  changed_when: true
  when: not (drill_person | bool and drill_step.do == 'promote')

- name: "Wait for the operator; one hint a minute is added to {{ inventory_hostname ~ ':' ~ drill_folder ~ '/hints.txt' }}"
  ansible.builtin.shell:
    cmd: until grep -q '"name":"served"' {{ drill_folder }}/marks.jsonl; do sleep 0.5; done
  changed_when: false
  timeout: "{{ drill_person_s }}"
  when: drill_person | bool and drill_step.do == 'promote'
