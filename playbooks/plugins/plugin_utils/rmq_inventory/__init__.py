"""Reads inventories: the functions behind the filters of the playbooks.

`variables` gives each option its type, `validation` finds mistakes in them. `instances` computes
the nameservers and brokers of the hosts; `servers` writes their settings and `firewall` their
rules. `preflight`, `cluster` and `hosts` refuse what cannot work. The rest belongs to single
playbooks.

Most functions take Ansible's `hostvars` and `groups`, or the `variables` of one host. Importing
this package also makes the matching broker_trio package importable.
"""

from .package import provide

provide()
