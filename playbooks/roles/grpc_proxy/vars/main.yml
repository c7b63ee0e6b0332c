---
grpc_proxy_server: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('proxy') }}"
grpc_proxy_texts:
  unit: "{{ lookup('ansible.builtin.template', role_path ~ '/../../tasks/stateless/unit.j2', template_vars={'server': grpc_proxy_server}) }}"
  settings: "{{ hostvars | broker_trio.cluster.stateless_toml(groups, inventory_hostname, 'proxy') }}"
