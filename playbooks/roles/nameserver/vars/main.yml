---
nameserver_unit: broker-trio-nameserver.service
nameserver_files:
  - /etc/systemd/system/broker-trio-nameserver.service
  - /etc/broker-trio/nameserver.toml
nameserver_user: "{{ base_user | default('broker-trio') }}"
nameserver_texts:
  - "{{ lookup('ansible.builtin.template', 'broker-trio-nameserver.service.j2') }}"
  - "{{ lookup('ansible.builtin.template', 'nameserver.toml.j2') }}"
nameserver_hashes: "{{ dict(nameserver_files | zip(nameserver_texts | map('hash', 'sha256'))) if ansible_check_mode else {} }}"
