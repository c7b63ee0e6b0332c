---
argument_specs:
  main:
    short_description: A nameserver, which keeps routes and the records of pairs.
    options:
      cluster_name:
        type: str
        required: true
        description: The cluster's name, as clients and metrics see it.
      nameserver_port:
        type: int
        default: 9876
        description: Port for clients and brokers; HTTP is two above.
      nameserver_data:
        type: str
        default: /var/lib/broker-trio/nameserver
        description: Folder of the records of pairs.
      nameserver_settings:
        type: dict
        default: {}
        description: Further settings of the nameserver, by section; they override the others.
