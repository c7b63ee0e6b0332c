---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [grafana_preflight, grafana_install, grafana_configure, grafana_service, grafana_verify]

- name: Install the packages
  ansible.builtin.import_tasks: install.yml
  tags: [grafana_install, grafana_configure, grafana_service, grafana_verify]

- name: Configure
  ansible.builtin.import_tasks: configure.yml
  tags: [grafana_configure]

- name: Start the service
  ansible.builtin.import_tasks: service.yml
  tags: [grafana_service]

- name: Verify
  ansible.builtin.import_tasks: verify.yml
  tags: [grafana_verify]
