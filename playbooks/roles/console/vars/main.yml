---
console_files:
  - /etc/systemd/system/broker-trio-console.service
  - /etc/broker-trio/console/console.toml # commands take each file in /etc/broker-trio for a broker's or a nameserver's
console_user: "{{ base_user | default('broker-trio') }}"
# Not the link `current`: the unit changes with the release, so that an upgrade restarts it.
console_program: "{{ runtime_root | default('/opt/broker-trio') }}/{{ wanted_release }}/bin/broker-trio"
console_url: "{{ 'http' if cluster_tls == 'disabled' else 'https' }}://{{ hostvars[inventory_hostname] | bt_console_address }}"
console_texts:
  - "{{ lookup('ansible.builtin.template', 'broker-trio-console.service.j2') }}"
  - "{{ lookup('ansible.builtin.template', 'console.toml.j2') }}"
console_hashes: "{{ dict(console_files | zip(console_texts | map('hash', 'sha256'))) }}"
