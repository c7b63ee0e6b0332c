---
argument_specs:
  main:
    short_description: A broker, alone or a member of a pair.
    options:
      cluster_name:
        type: str
        required: true
        description: The cluster's name, as clients and metrics see it.
      broker_name:
        type: str
        default: ""
        description: Name of the broker; both members of a pair have the same.
      broker_id:
        type: int
        default: 0
        description: 0 is the master of a new cluster, 1 the slave; afterwards the pair keeps a record of its master.
      broker_instances:
        type: list
        elements: dict
        default: []
        description: Several brokers on a host, each with its own broker_name and broker_id (and port, data and address).
      broker_disks:
        type: list
        elements: path
        default: []
        description: Folders on disks of their own; the first broker's store is below the first, the second's below the second.
      broker_port:
        type: int
        default: 10911
        description: Port for clients; the VIP channel is two below, replication one and HTTP two above.
      broker_data:
        type: str
        default: ""
        description: Folder of the store; empty is /var/lib/broker-trio/<name>-<replica id>.
      broker_on_root_disk:
        type: bool
        default: false
        description: Keep the store on the root disk, which it may fill.
      broker_mode:
        type: str
        choices: [sync, async]
        default: sync
        description: Of a pair, whether SEND_OK waits for the second copy.
      broker_takeover:
        type: str
        choices: [manual, auto]
        default: manual
        description: Of a pair, whether it replaces a lost master by itself. Releases before 0.6.0 run as manual.
      broker_alone:
        type: str
        choices: [go_on, refuse]
        default: go_on
        description: Under auto, whether a master without its slave acknowledges with one copy or refuses sends.
      broker_address:
        type: str
        default: ""
        description: Of a pair, a free IPv4 address in the network of both hosts, which moves to the master; empty is none.
      broker_flush:
        type: str
        choices: ["", SYNC_FLUSH, ASYNC_FLUSH]
        default: ""
        description: Whether SEND_OK waits for the disk; empty is SYNC_FLUSH in a pair, else ASYNC_FLUSH.
      broker_pair_key:
        type: str
        default: ""
        description: Secret of the pair, at least 16 characters, from the vault.
      broker_settings:
        type: dict
        default: {}
        description: Further settings of the broker, by section; they override the others.
