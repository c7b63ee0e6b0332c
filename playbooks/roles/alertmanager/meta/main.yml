---
galaxy_info:
  role_name: alertmanager
  author: broker_trio
  description: Alertmanager with routes by severity, from Debian's package.
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm]
dependencies: []
