---
argument_specs:
  main:
    short_description: A single broker, or a replica of a pair.
    options:
      cluster_name:
        type: str
        required: true
        description: Cluster name, as seen by clients and metrics.
      broker_name:
        type: str
        default: ""
        description: Broker name, shared by both replicas of a pair.
      broker_id:
        type: int
        default: 0
        description: Initial role, 0 for master and 1 for slave; ignored once the pair exists.
      broker_instances:
        type: list
        elements: dict
        default: []
        description: >-
          Several brokers on one host, each with its broker_name and broker_id (optionally port, data and
          address).
      broker_disks:
        type: list
        elements: path
        default: []
        description: Directories on separate disks, one per broker of the host.
      broker_port:
        type: int
        default: 10911
        description: Client port; the VIP channel is port - 2, replication port + 1, HTTP port + 2.
      broker_data:
        type: str
        default: ""
        description: Store directory; empty means /var/lib/broker-trio/NAME-REPLICA_ID.
      broker_on_root_disk:
        type: bool
        default: false
        description: Allow the store on the root disk, which it may fill.
      broker_mode:
        type: str
        choices: [sync, async]
        default: sync
        description: Replication mode; sync makes SEND_OK wait for the slave.
      broker_takeover:
        type: str
        choices: [manual, auto]
        default: manual
        description: Failover mode of a pair. Release 0.4.0 always runs as manual.
      broker_alone:
        type: str
        choices: [go_on, refuse]
        default: go_on
        description: Whether a master without its slave runs degraded or refuses sends, under automatic failover.
      broker_address:
        type: str
        default: ""
        description: Floating IPv4 address of a pair, which follows the master; empty means none.
      broker_flush:
        type: str
        choices: ["", SYNC_FLUSH, ASYNC_FLUSH]
        default: ""
        description: Whether SEND_OK waits for fsync; empty means SYNC_FLUSH in a pair, otherwise ASYNC_FLUSH.
      broker_pair_key:
        type: str
        default: ""
        description: Shared secret of the pair, at least 16 characters. Keep it in the vault.
      broker_settings:
        type: dict
        default: {}
        description: Broker settings by section; they override other variables.
