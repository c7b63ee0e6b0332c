---
argument_specs:
  main:
    short_description: A nameserver, which stores routes and epoch records.
    options:
      cluster_name:
        type: str
        required: true
        description: Cluster name, as seen by clients and metrics.
      nameserver_port:
        type: int
        default: 9876
        description: Port for clients and brokers; HTTP is port + 2.
      nameserver_data:
        type: str
        default: /var/lib/broker-trio/nameserver
        description: Directory for epoch records.
      nameserver_settings:
        type: dict
        default: {}
        description: Nameserver settings by section; they override other variables.
