---
common_server_texts: # of the console, the proxy or the canary that `server` describes
  unit: "{{ lookup('ansible.builtin.template', 'server.service.j2') }}"
  settings: "{{ hostvars | broker_trio.cluster.stateless_toml(groups, inventory_hostname, server.kind) }}"
common_server_digests: >- # a change of one restarts the server, whereas it takes a new list of nameservers while it runs
  {{ {server.unit_file: common_server_texts.unit | hash('sha256'),
      server.settings_file: common_server_texts.settings | broker_trio.cluster.digest_for_restart} }}
