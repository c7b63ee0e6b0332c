---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [node_exporter_preflight, node_exporter_install, node_exporter_configure, node_exporter_service, node_exporter_verify]

- name: Install the packages
  ansible.builtin.import_tasks: install.yml
  tags: [node_exporter_install]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [node_exporter_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [node_exporter_service]

- name: Verify
  ansible.builtin.import_tasks: verify.yml
  tags: [node_exporter_verify]
