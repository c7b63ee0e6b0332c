---
console_server: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('console') }}"
console_texts:
  unit: "{{ lookup('ansible.builtin.template', role_path ~ '/../../tasks/stateless/unit.j2', template_vars={'server': console_server}) }}"
  settings: "{{ hostvars | broker_trio.cluster.stateless_toml(groups, inventory_hostname, 'console') }}"
