---
- name: Check the host's prerequisites
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_preflight.yml}
  vars: &server {server: "{{ grpc_proxy_server }}"}
  tags: [grpc_proxy_preflight, grpc_proxy_install, grpc_proxy_configure, grpc_proxy_service, grpc_proxy_verify]

- name: Install the unit
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_install.yml}
  vars: *server
  tags: [grpc_proxy_install]

- name: Configure
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_configure.yml}
  vars: *server
  tags: [grpc_proxy_configure]

- name: Start the service
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_service.yml}
  vars: *server
  tags: [grpc_proxy_service]

- name: Verify that the proxy responds
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_verify.yml}
  vars: *server
  tags: [grpc_proxy_verify]
