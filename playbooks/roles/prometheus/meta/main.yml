---
galaxy_info:
  role_name: prometheus
  author: broker_trio
  description: Prometheus with our rules and targets from the inventory, from Debian's package.
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm]
dependencies: []
