---
argument_specs:
  main:
    short_description: User, folders, kernel settings and firewall of a host.
    options:
      base_user:
        type: str
        default: broker-trio
        description: User and group that the programs run as.
      base_firewall:
        type: bool
        default: true
        description: Open the programs' ports to the inventory's hosts and base_client_networks only.
      base_client_networks:
        type: list
        elements: str
        default: []
        description: Networks of clients, as 10.1.0.0/16; the firewall drops connections from others.
      base_operator_networks:
        type: list
        elements: str
        default: []
        description: Networks that reach Prometheus, Alertmanager and node exporters where auth_mode is enforcing; clients then do not.
      base_sysctl:
        type: dict
        default:
          net.core.somaxconn: 4096
          net.ipv4.tcp_max_syn_backlog: 8192
          vm.swappiness: 1
        description: >-
          Kernel settings. Many clients reconnect at once after a failover, so backlogs are long;
          a broker whose memory is swapped out may lose its lease.
