---
galaxy_info:
  role_name: node_exporter
  author: broker_trio
  description: The node exporter of every host, from Debian's package.
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm]
dependencies: []
