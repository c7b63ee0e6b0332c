---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: preflight.yml
  tags: [base_preflight, base_install, base_configure, base_service, base_verify]

- name: Create the user and the directories
  ansible.builtin.import_tasks: install.yml
  tags: [base_install]

- name: Configure kernel and firewall
  ansible.builtin.import_tasks: configure.yml
  tags: [base_configure]

- name: Apply kernel settings and firewall
  ansible.builtin.import_tasks: service.yml
  tags: [base_service]

- name: Verify the firewall
  ansible.builtin.import_tasks: verify.yml
  tags: [base_verify]
