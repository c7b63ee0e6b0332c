---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [prometheus_preflight, prometheus_install, prometheus_configure, prometheus_service, prometheus_verify]

- name: Install the packages
  ansible.builtin.import_tasks: install.yml
  tags: [prometheus_install]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [prometheus_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [prometheus_service]

- name: Verify
  ansible.builtin.import_tasks: verify.yml
  tags: [prometheus_verify]
