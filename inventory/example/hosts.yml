---
# Two pairs, three nameservers, one monitor with the console. Copy this directory, change names and addresses, then
#   broker-trio secure inventory/mine
#   ansible-playbook -i inventory/mine broker_trio.cluster.preflight
# A host's groups say what runs on it; a host may be in several. Host names have no meaning.
nameservers:
  hosts:
    ns1: {ansible_host: 10.20.0.11}
    ns2: {ansible_host: 10.20.0.12}
    ns3: {ansible_host: 10.20.0.13}

brokers:
  hosts:
    # broker_id 0 is the master of a new cluster. Afterwards each pair records its master, and
    # site.yml never undoes a switchover.
    # The same broker_address: 10.20.0.101 on both hosts of a pair lets Java clients follow a failover at once.
    # In a cloud, use broker_balancer and broker_balancer_sources instead.
    broker-a0: {ansible_host: 10.20.0.21, broker_name: broker-a, broker_id: 0}
    broker-a1: {ansible_host: 10.20.0.22, broker_name: broker-a, broker_id: 1}
    # A third replica keeps two copies while a host is down, and needs as much disk as each of the others:
    # broker-a2: {ansible_host: 10.20.0.25, broker_name: broker-a, broker_id: 2}
    broker-b0: {ansible_host: 10.20.0.23, broker_name: broker-b, broker_id: 0}
    broker-b1: {ansible_host: 10.20.0.24, broker_name: broker-b, broker_id: 1}

# Each nameserver's host also runs a gRPC proxy, unless a group proxies names other hosts, or none:
# proxies: {}

monitors:
  hosts:
    monitor1: {ansible_host: 10.20.0.31}

# The web console. It may have a host of its own, or be left out.
consoles:
  hosts:
    monitor1: {}
