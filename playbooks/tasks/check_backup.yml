---
# Checks each record of the backup that restore.yml is about to restore, on the controller or on the host that has it.
- name: Check the backup's records on the controller
  broker_trio.cluster.rmq_long_command:
    argv: ["{{ ansible_playbook_python }}", -m, broker_trio, verify, --dir, "{{ from }}", --json]
  register: restore_records_here
  failed_when: restore_records_here.unfinished is defined
  delegate_to: localhost
  become: false
  run_once: true
  vars:
    ansible_become: false # the inventory's variable would override the keyword
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  when: not restore_is_on_host

- name: Check the backup's records on the host
  broker_trio.cluster.rmq_long_command:
    argv: ["{{ wanted_program }}", verify, --dir, "{{ from }}", --json]
  register: restore_records_there
  failed_when: restore_records_there.unfinished is defined
  when: restore_is_on_host and inventory_hostname == restore_first.host

- name: Read what the restore would lose
  ansible.builtin.set_fact:
    restore_loss: >-
      {{ (hostvars[restore_first.host].restore_records_there if restore_is_on_host else restore_records_here) | broker_trio.cluster.restore_loss }}

- name: Fail if the check has not finished
  ansible.builtin.assert:
    that: restore_loss.is_checked or is_not_installed
    fail_msg: "{{ restore_loss.lines | join('\n') }}\nNo store was written. Fix that, and run this again."
    quiet: true
  run_once: true
  vars:
    # Check mode installs no release on a bare host.
    is_not_installed: "{{ ansible_check_mode and restore_is_on_host and hostvars[restore_first.host].restore_records_there.rc == 127 }}"

- name: Fail if the backup is damaged, unless the loss is accepted
  ansible.builtin.assert:
    that: not restore_loss.is_damaged or accept_loss | default(false) | bool
    fail_msg: "{{ restore_loss.lines | join('\n') }}\nRestore another backup, or add -e accept_loss=true to restore all the rest."
    quiet: true
  run_once: true

- name: Show what the check of the records has found
  ansible.builtin.debug:
    msg: "{{ restore_loss.lines }}"
  run_once: true
