---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [broker_preflight, broker_install, broker_configure, broker_service, broker_verify]

- name: Install the pair's key
  ansible.builtin.import_tasks: install.yml
  tags: [broker_install]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [broker_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [broker_service]

- name: Verify that the server responds
  ansible.builtin.import_tasks: verify.yml
  tags: [broker_verify]
