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
nameserver_hashes: >-
  {{ dict(nameserver_paths.values() | zip(nameserver_paths | map('extract', nameserver_texts) | map('hash', 'sha256'))) if ansible_check_mode else {} }}
