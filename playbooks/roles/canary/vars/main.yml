---
canary_server: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('canary') }}"
canary_texts:
  unit: "{{ lookup('ansible.builtin.template', role_path ~ '/../../tasks/stateless/unit.j2', template_vars={'server': canary_server}) }}"
  settings: "{{ hostvars | broker_trio.cluster.stateless_toml(groups, inventory_hostname, 'canary') }}"
