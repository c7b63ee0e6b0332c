---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [nameserver_preflight, nameserver_install, nameserver_configure, nameserver_service, nameserver_verify]

- name: Create the data directory
  ansible.builtin.import_tasks: install.yml
  tags: [nameserver_install]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [nameserver_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [nameserver_service]

- name: Verify that the server responds
  ansible.builtin.import_tasks: verify.yml
  tags: [nameserver_verify]
