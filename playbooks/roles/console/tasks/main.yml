---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: ../../../tasks/stateless/preflight.yml
  tags: [console_preflight, console_install, console_configure, console_service, console_verify]

- name: Install the unit
  ansible.builtin.import_tasks: ../../../tasks/stateless/install.yml
  vars: &server {server: "{{ console_server }}", server_texts: "{{ console_texts }}"}
  tags: [console_install]

- name: Configure
  ansible.builtin.import_tasks: ../../../tasks/stateless/configure.yml
  vars: *server
  tags: [console_configure]

- name: Start the service
  ansible.builtin.import_tasks: ../../../tasks/stateless/service.yml
  vars: *server
  tags: [console_service]

- name: Verify that the console responds
  ansible.builtin.import_tasks: ../../../tasks/stateless/verify.yml
  vars: *server
  tags: [console_verify]
