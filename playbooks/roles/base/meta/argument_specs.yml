---
argument_specs:
  main:
    short_description: The host's user, directories, kernel settings and firewall.
    options:
      base_user:
        type: str
        default: broker-trio
        description: User and group that the servers run as.
      base_zone:
        type: str
        default: ""
        description: The host's availability zone, data center or rack. Preflight warns of what one zone's failure would stop.
      base_firewall:
        type: bool
        default: true
        description: Restrict the cluster's ports to the inventory's hosts and base_client_networks.
      base_client_networks:
        type: list
        elements: str
        default: []
        description: Client networks that the firewall admits, such as 10.1.0.0/16.
      base_operator_networks:
        type: list
        elements: str
        default: []
        description: >-
          Operators' networks, which the firewall always admits to the console. When auth_mode is enforcing,
          they replace base_client_networks for Prometheus, Alertmanager and the node exporters.
      base_sysctl:
        type: dict
        default:
          net.core.somaxconn: 4096
          net.ipv4.tcp_max_syn_backlog: 8192
          vm.swappiness: 1
        description: >-
          Kernel settings. Long backlogs absorb reconnects after a failover; a broker that is swapped out may
          lose its lease.
      base_allow_unsupported:
        type: bool
        default: false
        description: Accept an operating system or CPU that is not supported.
      base_monitoring_source:
        type: str
        default: ""
        description: >-
          Where Prometheus, Alertmanager and the node exporter come from; empty means packages on Debian and Ubuntu,
          and their makers' release archives elsewhere.
      base_archives_url:
        type: str
        default: https://github.com/prometheus
        description: Where the controller downloads the release archives; may be a mirror or a file:// URL.
      base_archive_checksums:
        type: dict
        default: {}
        description: >-
          SHA-256 checksums of release archives, by file name. An archive that is not listed is checked against
          the sha256sums.txt beside it.
