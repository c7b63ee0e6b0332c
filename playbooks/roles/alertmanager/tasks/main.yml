---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [alertmanager_preflight, alertmanager_install, alertmanager_configure, alertmanager_service, alertmanager_verify]

- name: Install the packages
  ansible.builtin.import_tasks: install.yml
  tags: [alertmanager_install]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [alertmanager_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [alertmanager_service]

- name: Verify
  ansible.builtin.import_tasks: verify.yml
  tags: [alertmanager_verify]
