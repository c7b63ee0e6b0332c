"""Reads Ansible inventories: the functions behind the Jinja filters of the playbooks.

They run on the controller, and plugins/filter/broker_trio.py registers them. `variables` gives each
inventory variable its type, and `validation` finds mistakes in the variables. `instances` computes
the nameservers and brokers of the hosts; `servers` writes their settings and `firewall` their
rules. `preflight`, `cluster` and `hosts` serve preflight.yml, which checks the inventory and the
hosts before a playbook changes anything. Most other modules belong to single playbooks.

Most functions take Ansible's `hostvars` and `groups`, or the `variables` of one host. Importing
this package also makes the matching broker_trio package importable.

An *instance* is one broker process, such as broker-a-1. instances.py describes an instance as a
dict: its broker `name`, its `id` (the inventory's broker_id, 0 for the first master), its `replica`
name (such as broker-a/1), its `host`, its `address` (HOST:PORT), and `data`, the directory of its
store. `broker_address` is a pair's floating address (broker_trio/broker/address/).

A *monitor* is a host on which the playbooks install Prometheus and Alertmanager. A host is *new* if
it has no /etc/broker-trio yet, and so no servers. stateless.py defines the console, and
preflight.py a caution.
"""

from .package import provide

provide()
