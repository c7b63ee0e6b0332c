---
# Fetches a backup from its host. None of this counts as a change: the task that made the backup has counted one.
- name: Create the backup's directory on the controller, with the pieces of the previous one
  broker_trio.cluster.rmq_backup:
    folder: "{{ backup_target }}"
    base: "{{ backup_bases[backup_each.backup_number] | default({}) }}"
    pieces: "{{ backup_each.reused }}"
    state: linked
  delegate_to: localhost
  become: false
  vars: &here
    ansible_become: false # the inventory's variable would override the keyword
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
    backup_target: "{{ backup_to }}/{{ backup_each.manifest.broker }}-{{ backup_stamped }}"

- name: Fetch the backup's files
  ansible.builtin.fetch:
    src: "{{ backup_folder }}/{{ backup_each.manifest.broker }}-{{ backup_stamped }}/{{ piece }}"
    dest: "{{ backup_to }}/{{ backup_each.manifest.broker }}-{{ backup_stamped }}/{{ piece }}"
    flat: true
  changed_when: false
  loop: "{{ backup_each.manifest.files | map(attribute='path') | difference(backup_each.reused) + ['manifest.json'] }}"
  loop_control: {loop_var: piece}

- name: Verify the fetched backup
  broker_trio.cluster.rmq_backup:
    folder: "{{ backup_target }}"
    state: verified
  delegate_to: localhost
  become: false
  vars: *here

- name: Delete the host's own copy
  broker_trio.cluster.rmq_gone:
    paths: ["{{ backup_folder }}/{{ backup_each.manifest.broker }}-{{ backup_stamped }}"]
  changed_when: false

- name: Check the records of a backup whose source could not verify them
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", -m, broker_trio, verify, --dir, "{{ backup_target }}"]
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  vars: *here
  when: backup_each.manifest.source_repairs is none
