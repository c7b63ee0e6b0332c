---
- name: Stop the ledger, which reads back and verifies the messages
  ansible.builtin.command:
    argv: [systemctl, stop, "{{ drill_unit }}"]
  register: drill_ended
  changed_when: true
  failed_when: drill_ended.rc not in [0, 5] # 5: the unit has ended by itself

- name: Find the drill's files
  ansible.builtin.find:
    paths: "{{ drill_directory }}"
  register: drill_files

- name: Fetch the drill's files
  ansible.builtin.fetch:
    src: "{{ drill_file.path }}"
    dest: "{{ drill_keep | default('.drills' | broker_trio.cluster.operator_path) }}/{{ drill_directory | basename }}/"
    flat: true
  loop: "{{ drill_files.files }}"
  loop_control: {loop_var: drill_file, label: "{{ drill_file.path | basename }}"}

- name: Read the verdict
  ansible.builtin.slurp:
    src: "{{ drill_directory }}/report.json"
  register: drill_report

- name: Show the verdict
  ansible.builtin.debug:
    msg: "{{ verdict.summary + reasons + more + ['report: ' ~ directory ~ '/report.html', verdict.verdict | upper ~ ': ' ~ drill] }}"
  tags: [summary]
  vars:
    shown: "{{ verdict.reasons if ansible_verbosity > 0 else verdict.reasons[:3] }}"
    reasons: "{{ shown | map('split') | map('join', ' ') | list }}"
    more: "{{ ['the report has more reasons'] if shown != verdict.reasons else [] }}"
    verdict: "{{ drill_report.content | b64decode | from_json }}"
    directory: "{{ drill_keep | default('.drills' | broker_trio.cluster.operator_path) }}/{{ drill_directory | basename }}"

- name: Add an annotation to the Grafana dashboards
  ansible.builtin.uri:
    url: "{{ drill_grafana | regex_replace('/$', '') }}/api/annotations"
    method: POST
    headers: {Authorization: "Bearer {{ drill_grafana_token }}"}
    body_format: json
    body: "{{ (drill_report.content | b64decode | from_json).annotation }}"
    timeout: 10
    ca_path: "{{ drill_grafana_trust or omit }}"
    use_proxy: "{{ drill_grafana is match('https:') and not drill_grafana_trust }}" # as in broker_trio/ops/http.py, but monitors are near
  delegate_to: localhost
  become: false
  vars:
    ansible_become: false # the inventory's variable would override the keyword
    drill_grafana_trust: "{{ hostvars | broker_trio.cluster.grafana_trust_file(groups, drill_grafana) }}"
  register: drill_annotated
  failed_when: false # the drill is over, and its verdict stands
  no_log: true # the token
  when: drill_grafana is defined

- name: Report that Grafana rejected the annotation
  ansible.builtin.debug:
    msg: "no annotation: {{ drill_grafana }} answered {{ drill_annotated.status | default('nothing') }}"
  when: drill_grafana is defined and drill_annotated.status | default(0) != 200

- name: Fail unless the drill passed
  ansible.builtin.assert:
    that: (drill_report.content | b64decode | from_json).verdict == 'pass'
    fail_msg: "{{ (drill_report.content | b64decode | from_json).verdict }}: {{ (drill_report.content | b64decode | from_json).reasons | join('; ') }}"
    quiet: true
  tags: [summary]
