---
- name: Check the host's prerequisites
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_preflight.yml}
  vars: &server {server: "{{ canary_server }}"}
  tags: [canary_preflight, canary_install, canary_configure, canary_service, canary_verify]

- name: Install the unit
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_install.yml}
  vars: *server
  tags: [canary_install]

- name: Configure
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_configure.yml}
  vars: *server
  tags: [canary_configure]

- name: Start the service
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_service.yml}
  vars: *server
  tags: [canary_service]

- name: Verify that a message comes back
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_verify.yml}
  vars: *server
  tags: [canary_verify]
