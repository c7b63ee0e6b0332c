---
# The cluster that the fleet tests deploy on the lab's hosts.
cluster_name: lab

# It has accounts and TLS, like a production cluster: run `broker-trio secure inventory/lab` once.
base_client_networks: [10.86.0.0/24]
base_operator_networks: [10.86.0.0/24]

# The default is for an unsecured lab (-e allow_insecure_listen=true), which needs no vault.
broker_pair_key: "{{ vault_broker_pair_key | default('a key of lab hosts that nobody can reach') }}"

# The lab's hosts share this machine's clock and cannot set it, so the alert ClockSkew would never resolve.
node_exporter_arguments: [--no-collector.timex]
