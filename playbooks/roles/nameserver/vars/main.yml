---
nameserver_unit: broker-trio-nameserver.service
nameserver_paths:
  unit: /etc/systemd/system/broker-trio-nameserver.service
  settings: /etc/broker-trio/nameserver.toml
nameserver_files: ["{{ nameserver_paths.unit }}", "{{ nameserver_paths.settings }}"]
nameserver_user: "{{ base_user | default('broker-trio') }}"
nameserver_texts:
  unit: "{{ lookup('ansible.builtin.template', 'broker-trio-nameserver.service.j2') }}"
  settings: "{{ lookup('ansible.builtin.template', 'nameserver.toml.j2') }}"
