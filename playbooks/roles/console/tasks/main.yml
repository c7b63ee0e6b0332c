---
- name: Check the host's prerequisites
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_preflight.yml}
  vars: &server {server: "{{ console_server }}"}
  tags: [console_preflight, console_install, console_configure, console_service, console_verify]

- name: Install the unit
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_install.yml}
  vars: *server
  tags: [console_install]

- name: Configure
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_configure.yml}
  vars: *server
  tags: [console_configure]

- name: Start the service
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_service.yml}
  vars: *server
  tags: [console_service]

- name: Verify that the console responds
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_verify.yml}
  vars: *server
  tags: [console_verify]
