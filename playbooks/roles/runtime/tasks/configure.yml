---
- name: Link broker-trio into the path
  ansible.builtin.file:
    path: "{{ runtime_path }}"
    src: "{{ runtime_root }}/current/bin/broker-trio"
    state: link
    force: true
    follow: false

- name: Secure the host
  ansible.builtin.import_tasks: ../../../tasks/secret_files.yml
