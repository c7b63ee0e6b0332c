---
canary_server: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('canary') }}"
