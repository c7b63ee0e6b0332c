"""Defines a topic's route: the queues and addresses of its brokers, as nameservers report it.

    TopicRouteData
      queue_datas    per broker name: how many read and write queues, and the permission bits
      broker_datas   per broker name: broker id -> "ip:port"; id 0 is the master

On the wire the members have the same names in camel case.
"""

from typing import Final

import msgspec

MASTER_ID: Final = 0


class Perm:
    """Permission bits of a topic."""

    INHERIT: Final = 1  # may be the template of new topics
    WRITE: Final = 2
    READ: Final = 4
    PRIORITY: Final = 8  # known to tools, unused


class MessageQueue(msgspec.Struct, frozen=True, order=True, rename="camel"):
    """One queue of one topic on one broker name."""

    topic: str
    broker_name: str
    queue_id: int


class QueueData(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """The queues that one broker name has of a topic."""

    broker_name: str
    read_queue_nums: int = 0
    write_queue_nums: int = 0
    perm: int = 0
    topic_sys_flag: int = 0

    @property
    def readable(self) -> bool:
        return bool(self.perm & Perm.READ)

    @property
    def writable(self) -> bool:
        return bool(self.perm & Perm.WRITE)


class BrokerData(msgspec.Struct, frozen=True, rename="camel"):
    """The replicas of one broker name."""

    cluster: str
    broker_name: str
    broker_addrs: dict[int, str]
    zone_name: str | None = None
    enable_acting_master: bool = False

    @property
    def master(self) -> str | None:
        """The master's address, or None while there is none."""
        return self.broker_addrs.get(MASTER_ID)

    @property
    def has_slave(self) -> bool:
        return bool(self.broker_addrs.keys() - {MASTER_ID})


class TopicRouteData(msgspec.Struct, frozen=True, rename="camel"):
    """The route of one topic. Members that are None are not written.

    The last two are ours. `key_queues`: see key_queues.py. `creating_brokers`: those of them that
    lack a topic which a send has created, and at which the next send creates it too.
    """

    queue_datas: list[QueueData] = []
    broker_datas: list[BrokerData] = []
    filter_server_table: dict[str, list[str]] = {}
    order_topic_conf: str | None = None
    topic_queue_mapping_by_broker: dict[str, object] | None = None
    key_queues: dict[str, int] | None = None
    creating_brokers: list[BrokerData] | None = None
