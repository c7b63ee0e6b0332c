---
- name: Check the host's prerequisites
  ansible.builtin.import_tasks: ../../../tasks/stateless/preflight.yml
  tags: [grpc_proxy_preflight, grpc_proxy_install, grpc_proxy_configure, grpc_proxy_service, grpc_proxy_verify]

- name: Install the unit
  ansible.builtin.import_tasks: ../../../tasks/stateless/install.yml
  vars: &server {server: "{{ grpc_proxy_server }}", server_texts: "{{ grpc_proxy_texts }}"}
  tags: [grpc_proxy_install]

- name: Configure
  ansible.builtin.import_tasks: ../../../tasks/stateless/configure.yml
  vars: *server
  tags: [grpc_proxy_configure]

- name: Start the service
  ansible.builtin.import_tasks: ../../../tasks/stateless/service.yml
  vars: *server
  tags: [grpc_proxy_service]

- name: Verify that the proxy responds
  ansible.builtin.import_tasks: ../../../tasks/stateless/verify.yml
  vars: *server
  tags: [grpc_proxy_verify]
