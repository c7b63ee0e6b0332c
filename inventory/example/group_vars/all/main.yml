---
cluster_name: orders-prod
ansible_user: operator

# Clients need an account and TLS. `broker-trio secure inventory/mine` makes the CA and the cluster's own secrets.
# Give each application an account, and keep its secret in a vault. Set `accounts` in one file only: if you
# followed docs/operating/install.md, add them with `ansible-vault edit` to vault_accounts.yml.
# accounts:
#   - {name: shop, secret: "{{ vault_shop_secret }}", allow: [{topic: orders, actions: [Pub]}]}
#   - {name: billing, secret: "{{ vault_billing_secret }}", allow: [{topic: orders, actions: [Sub]}, {group: billing, actions: [Sub]}]}

# Networks of clients. The hosts' firewall opens the ports to them and to the inventory's hosts only.
base_client_networks: [10.30.0.0/16]
# Networks from which Prometheus and Alertmanager may be opened; they have no login.
base_operator_networks: []

# The secret by which the members of a pair know each other; `broker-trio secure` writes it into vault.yml.
broker_pair_key: "{{ vault_broker_pair_key }}"

# A pair replaces a lost master, and goes on without a lost slave, by itself. With manual it waits for failover.yml.
broker_takeover: auto

# Folder of a broker's store: a volume of its own, mounted before the first deployment.
# broker_data: /srv/broker-trio
# Further settings of the brokers, by section:
broker_settings:
  store:
    retention_hours: 72

# site.yml creates these topics and consumer groups, and changes them if they differ.
topics:
  - {name: orders, queues: 8}
  - {name: invoices, queues: 4}
groups_of_consumers:
  - {name: billing, retries: 16}
