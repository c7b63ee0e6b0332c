---
# Installs wanted_release again on a host whose Python is newer than its bundle.
# The host's own bundle stays as it is, so that all hosts keep the same file.
- name: Fetch the bundle that lacks wheels for the host's Python
  ansible.builtin.fetch:
    src: "{{ runtime_tar }}"
    dest: "{{ runtime_fetched }}"
    flat: true
  become: false
  throttle: 1
  changed_when: false
  check_mode: false

- name: Add wheels for the host's Python
  ansible.builtin.command:
    argv: >-
      {{ [ansible_playbook_python, '-P', '-m', 'broker_trio', 'bundle', runtime_fetched ~ '-' ~ my_system.python_version,
          '--json', '--extend', runtime_fetched] + runtime_extension }}
  delegate_to: localhost
  become: false
  vars:
    ansible_become: false # the inventory's variable would override the keyword
  throttle: 1
  register: runtime_extended
  changed_when: false # no host changes
  check_mode: false

- name: Copy the extended bundle
  ansible.builtin.copy:
    src: "{{ (runtime_extended.stdout | from_json).file }}"
    dest: "{{ runtime_tar }}.extended"
    owner: root
    group: root
    mode: "0644"

- name: Install the release for the host's Python
  broker_trio.cluster.rmq_release:
    release: "{{ wanted_release }}"
    bundle: "{{ runtime_tar }}.extended"
    root: "{{ runtime_root }}"
    python: "{{ my_system.python }}"
