---
common_server_texts: # of the console, the proxy or the canary that `server` describes
  unit: "{{ lookup('ansible.builtin.template', 'server.service.j2') }}"
  settings: "{{ hostvars | broker_trio.cluster.stateless_toml(groups, inventory_hostname, server.kind) }}"
