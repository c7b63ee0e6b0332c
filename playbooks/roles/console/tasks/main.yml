---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [console_preflight, console_install, console_configure, console_service, console_verify]

- name: Install the unit
  ansible.builtin.import_tasks: install.yml
  tags: [console_install]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [console_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [console_service]

- name: Verify that the console responds
  ansible.builtin.import_tasks: verify.yml
  tags: [console_verify]
