"""Reads Ansible inventories: the functions behind the Jinja filters of the playbooks.

They run on the controller, and plugins/filter/broker_trio.py registers them. `variables` gives each
inventory variable its type, and `validation` finds mistakes in the variables. `instances` computes
the nameservers and brokers of the hosts; `servers` writes their settings and `firewall` their
rules. `preflight`, `cluster` and `hosts` serve preflight.yml, which checks the inventory and the
hosts before a playbook changes anything. Most other modules belong to single playbooks.

Most functions take Ansible's `hostvars` and `groups`, or the `variables` of one host. Importing
this package also makes the matching broker_trio package importable.
"""

from .package import provide

provide()
