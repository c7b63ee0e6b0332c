---
# A nameserver and one broker on one host. There is one copy of each message.
#   broker-trio secure inventory/single
#   ansible-playbook -i inventory/single -e ansible_host=192.0.2.7 broker_trio.cluster.site
nameservers:
  hosts:
    one: {}

brokers:
  hosts:
    one:
      broker_instances:
        - {broker_name: broker-a, broker_id: 0}
        # A second broker uses a second core. It has its own name and store, and ports that are ten higher.
        # - {broker_name: broker-b, broker_id: 0}
