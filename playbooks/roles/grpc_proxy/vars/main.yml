---
grpc_proxy_server: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('proxy') }}"
