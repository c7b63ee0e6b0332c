---
- name: Check that the release is available
  ansible.builtin.import_tasks: preflight.yml
  tags: [runtime_preflight, runtime_install, runtime_configure, runtime_service, runtime_verify]

- name: Install the release beside the others
  ansible.builtin.import_tasks: install.yml
  tags: [runtime_install]

- name: Put the command on the path
  ansible.builtin.import_tasks: configure.yml
  tags: [runtime_configure]

- name: Activate the release if nothing is running yet
  ansible.builtin.import_tasks: service.yml
  tags: [runtime_service]

- name: Verify the installed release
  ansible.builtin.import_tasks: verify.yml
  tags: [runtime_verify]
