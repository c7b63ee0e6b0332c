---
# Serves one request of the conductor, and includes itself for the next one. The requests are those of
# broker_trio/ops/drill/conductor/playbook.py.
- name: Wait while the conductor takes its steps
  ansible.builtin.command:
    argv: [sh, -s, --, "{{ drill_directory }}", "{{ drill_conductor_unit }}"]
    stdin: "{{ lookup('ansible.builtin.file', 'files/exchange.sh') }}"
  environment:
    DRILL_REPLY: "{{ drill_reply | to_json if drill_reply is defined else '' }}"
  register: drill_exchanged
  changed_when: false

- name: Read the request
  ansible.builtin.set_fact:
    drill_request: "{{ drill_exchanged.stdout | from_json }}"
    drill_reply: {error: ""}

- name: Show the conductor's steps
  ansible.builtin.debug:
    msg: "{{ drill_request.output | map('replace', '\n', ' ') | list }}"
  when: drill_request.output | length > 0

- name: Carry out the request
  when: drill_request.do != 'end'
  block:
    - name: Run the tasks of the request
      ansible.builtin.include_tasks: "tasks/{{ drill_request.do }}.yml" # without the directory, heal.yml is the playbook
  rescue:
    - name: Reply with the failure
      ansible.builtin.set_fact:
        drill_reply:
          error: "{{ ansible_failed_task.name }}: {{ failed.stderr | default('', true) or failed.msg | default('failed') }}"
      vars:
        failed: "{{ (ansible_failed_result.results | default([]) | select('failed') | list + [ansible_failed_result]) | first }}"

- name: Serve the next request
  ansible.builtin.include_tasks: tasks/serve.yml
  when: drill_request.do != 'end'
