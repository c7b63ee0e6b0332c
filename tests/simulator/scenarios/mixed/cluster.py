"""Runs up to two brokers, each alone or as a pair, and reads the records in their queues.

These are the simulated servers of the scenario `mixed`, and of the scenarios that damage files.
Here a *broker* is a broker name, such as broker-a. It runs on one *host*, or as a pair on two. A
message's body is its name.
"""

from functools import partial
from itertools import combinations
from typing import ClassVar, Final, final

import msgspec
import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.config import BrokerConfig, PullSection, ReplicationSection, TopicsSection
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.model.addresses import BROKER_PORT, host_of
from broker_trio.model.errors import StoreFailed
from broker_trio.model.message import OUR_DLQ_MOVED_FROM, MessageExt
from broker_trio.namesrv.config import NameserverConfig
from broker_trio.sim.world import Node, World
from broker_trio.store.lite.table import LiteLimits
from tests.simulator.cluster.cluster import SYNC, Plant, SimCluster
from tests.simulator.cluster.pair import RESTORE_MS, Pair, is_in_sync, with_witness_section
from tests.simulator.scenarios.features.timers import stored_messages
from tests.simulator.scenarios.mixed.group import StoredCopy
from tests.simulator.scenarios.mixed.steps import BROKERS, BrokerMode
from tests.simulator.scenarios.proxy.scenarios import PATIENT

STORE: Final = msgspec.structs.replace(SYNC, delete_when_hours=tuple(range(24)))
"""Every hour is one of deletion, so that the machine's time zone does not change a run."""
ASYNC_STORE: Final = msgspec.structs.replace(STORE, flush_disk_type="ASYNC_FLUSH")
FAILOVER_LAG_MAX: Final = 1_000  # messages, of an asynchronous pair
PULL: Final = PullSection(young_queue_bytes=SYNC.commit_log_segment_bytes)
TOPICS: Final = TopicsSection(auto_create_topic_enable=False, lite_expiration_minutes_min=1)
BETWEEN_ZONES_S: Final = (0.005, 0.006)  # one way

SMALL_CACHES: Final = LiteLimits(names_cached=3, units_cached=4, commit_interval_s=0.5)
"""Tiny caches of lite topics, for odd seeds.

With them, a few lite topics are read from disk as a million would be.
"""


def _shrink_lite_caches(plant: Plant, app: BrokerApp) -> None:
    assert app.parts is not None
    index = app.parts.store.lite
    index.limits = SMALL_CACHES
    if index.follower is not None:
        index.reopen()
    plant(app)


@final
class MixedCluster(SimCluster):
    """The servers of a mixed run. The hosts of broker-a are broker-a0 and, in a pair, broker-a1."""

    pair_key: ClassVar[bytes] = Pair.pair_key

    def __init__(
        self,
        world: World,
        plant: Plant,
        *,
        mode: BrokerMode,
        tolerates: tuple[type[Exception], ...] = (StoreFailed,),
        has_learners: bool = False,
    ) -> None:
        self.mode = mode
        self.has_learners = has_learners
        self.has_pairs = mode.has_pairs
        self.in_service: list[str] = []  # the brokers that were added and not removed
        super().__init__(
            world,
            brokers=[host for broker in BROKERS for host in self.hosts_of(broker)],
            nameservers=3 if mode.has_pairs else 1,
            store=ASYNC_STORE if mode.has_async_flush else STORE,
            tolerates=tolerates,
            plant=partial(_shrink_lite_caches, plant) if world.seed % 2 else plant,
        )
        # Do not note which durability guarantees are exercised: that assumes one broker name.
        world.cells = None
        world.broker_settings.update(transactions=PATIENT, pull=PULL, topics=TOPICS)

    def hosts_of(self, broker: str) -> list[str]:
        count = 1 + self.has_pairs + self.has_learners
        return [f"{broker}{number}" for number in range(count)]

    def nameserver_config(self, node: Node) -> NameserverConfig:
        config = super().nameserver_config(node)
        return (
            with_witness_section(config, node, self.nameserver_names) if self.has_pairs else config
        )

    def broker_config(self, node: Node) -> BrokerConfig:
        broker = node.name[:-1]
        config = msgspec.structs.replace(super().broker_config(node), broker_name=broker)
        if not self.has_pairs:
            return config
        number = int(node.name[-1])
        peer, *others = (
            f"{host}:{BROKER_PORT}" for host in self.hosts_of(broker) if host != node.name
        )
        replication = ReplicationSection(
            replica_id=number + 1,
            role="slave" if number else "master",
            peer=peer,
            others=tuple(others),
            key_file="pair.key",
            restore_after_ms=RESTORE_MS,
            takeover="manual" if self.mode is BrokerMode.MANUAL_PAIR else "auto",
        )
        if self.mode is BrokerMode.ASYNC_PAIR:
            replication = msgspec.structs.replace(
                replication, mode="async", takeover_lag_max_messages=FAILOVER_LAG_MAX
            )
        return msgspec.structs.replace(config, replication=replication)

    async def start_hosts(self, hosts: list[str]) -> None:
        for host in hosts:
            self.begin(host)
        for host in hosts:
            await self.ready(host)

    async def separate_zones(self, broker: str) -> None:
        """Add latency between the replicas, so that several chunks are in flight at once."""
        for one, other in combinations(self.hosts_of(broker), 2):
            self.world.network.set_delay(one, other, BETWEEN_ZONES_S)
        await trio.lowlevel.checkpoint()

    def _find_replica(self, host: str) -> PairReplica | None:
        app = self.apps.get(host)
        if app is None or app.parts is None or app.parts.pairing is None:
            return None
        return app.parts.pairing.replica if self.node(host).alive else None

    def may_write(self, host: str) -> bool:
        """Whether this host is the master of a pair and may append now; never for a single one."""
        replica = self._find_replica(host)
        return replica is not None and replica.machine.may_write(trio.current_time()) is None

    def order_hosts(self, broker: str) -> list[str]:
        """The broker's hosts, its master first if it has one, and a learner last."""
        hosts = sorted(self.hosts_of(broker), key=self.may_write, reverse=True)
        master = self._find_replica(hosts[0])
        slave = "" if master is None else host_of(master.peer)
        return [hosts[0], *sorted(hosts[1:], key=lambda host: host != slave)]

    def is_healthy(self) -> bool:
        """Whether all brokers run, and each pair has a master and a slave in sync."""
        return all(map(self.is_broker_healthy, self.in_service))

    def is_broker_healthy(self, broker: str) -> bool:
        hosts = self.order_hosts(broker)
        if not self.has_pairs:
            return self.node(hosts[0]).alive
        master, slave, *learners = map(self._find_replica, hosts)
        if not all(one is not None and one.machine.following is not None for one in learners):
            return False
        return master is not None and slave is not None and is_in_sync(master, slave)

    async def read_host(self, host: str, topic: str) -> list[StoredCopy]:
        """All records of a topic on one host, from its files.

        A dead letter that was copied forward counts once, as its copy.
        """
        records = await stored_messages(self.parts(host).store, topic)
        replaced = {record.properties.get(OUR_DLQ_MOVED_FROM) for record in records}
        return [
            StoredCopy(host[:-1], record.queue_id, record.queue_offset, record.body.decode())
            for record in records
            if str(record.queue_offset) not in replaced
        ]

    async def read(self, topic: str) -> list[StoredCopy]:
        """All records of a topic on the masters."""
        copies = []
        for broker in self.in_service:
            copies += await self.read_host(self.order_hosts(broker)[0], topic)
        return copies

    def locate(self, record: MessageExt) -> StoredCopy:
        """The position of a record that a client has read."""
        ip = record.store_host.partition(":")[0]
        host = next(name for name in self.broker_names if self.node(name).network.ip == ip)
        return StoredCopy(host[:-1], record.queue_id, record.queue_offset, record.body.decode())
