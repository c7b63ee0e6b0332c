"""Runs whole brokers `a`, `b`, … under one broker name, as a pair or by classic replication."""

from typing import Any

import msgspec
import trio

from broker_trio.broker.config import BrokerConfig, ClassicSection, ReplicationSection
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.client.connect import connect
from broker_trio.client.errors import ClientError
from broker_trio.namesrv.config import NameserverConfig, WitnessSection
from broker_trio.remoting.bridge import through
from broker_trio.sim.world import Node, World
from broker_trio.store.config import StoreConfig
from tests.sim.replication.replication_rig import assert_identical, wait_for
from tests.simulator.cluster.cluster import SMALL, SimCluster

TOPIC = "TopicTest"
FOLLOW, SERVE = ClassicSection(follow="a:10911"), ClassicSection(serve=True)


class SimServers(SimCluster):
    """A cluster to which the Python client sends."""

    padding = b""  # of each body

    async def up(self, *names: str) -> None:
        for name in names:
            await self.node(name).stopped()
            self.begin(name)
        for name in names:
            await self.ready(name)

    async def send(self, count: int) -> list:
        """Send messages from a machine of their own; return their receipts or errors."""
        receipts: list = []

        async def main(node: Node) -> None:
            client = connect(
                self.nameserver_addresses, group="pg", call_timeout_s=5,
                connect=through(node.network), wall_ms=node.clock.wall_ms, entropy=node.entropy,
            )  # fmt: skip
            async with client as mq:
                for number in range(count):
                    try:
                        receipts.append(await mq.send(TOPIC, b"m%d" % number + self.padding))
                    except ClientError as error:
                        receipts.append(error)

        node = self.world.node(f"client{len(self.world.nodes)}", main)
        node.start()
        with trio.fail_after(60):
            await node.stopped()
        return receipts

    async def wait_caught_up(self, master: str = "a", slave: str = "b") -> None:
        """Wait until both logs end at one offset, and check that they hold the same bytes."""
        one, two = self.parts(master).store, self.parts(slave).store
        await wait_for(lambda: two.log.max_offset == one.log.max_offset)
        assert one.log.max_offset > 0 == one.log.min_offset == two.log.min_offset
        await assert_identical(one, two, one.log.max_offset)


class ClassicServers(SimServers):
    """A nameserver, the master `a`, and `b`, which follows it."""

    padding = b"." * 4_000

    def __init__(self, world: World, store: StoreConfig = SMALL) -> None:
        super().__init__(world, brokers=["a", "b"], store=store)
        self.classic = {"a": SERVE, "b": FOLLOW}

    def broker_config(self, node: Node) -> BrokerConfig:
        config = super().broker_config(node)
        return msgspec.structs.replace(config, broker_name="pair", classic=self.classic[node.name])

    @property
    def follower(self) -> Any:
        return self.parts("b").classic


class PairServers(SimServers):
    """Three nameservers, and the pair `a` and `b` with default settings; others are learners."""

    pair_key = bytes(range(32))

    def __init__(self, world: World, store: StoreConfig, mode: str, names: str) -> None:
        super().__init__(world, brokers=list(names), nameservers=3, store=store)
        self.mode = mode

    def nameserver_config(self, node: Node) -> NameserverConfig:
        others = tuple(f"{name}:9876" for name in self.nameserver_names if name != node.name)
        witness = WitnessSection(others=others, new=node.starts == 1)
        return msgspec.structs.replace(super().nameserver_config(node), witness=witness)

    def broker_config(self, node: Node) -> BrokerConfig:
        peer, *others = [f"{name}:10911" for name in self.broker_names if name != node.name]
        replication = ReplicationSection(
            replica_id=self.broker_names.index(node.name) + 1,
            role="master" if node.name == "a" else "slave",
            mode=self.mode,
            peer=peer,
            others=tuple(others),
            key_file="pair.key",
            takeover="manual",
        )
        config = super().broker_config(node)
        return msgspec.structs.replace(config, broker_name="pair", replication=replication)

    def replica(self, name: str) -> PairReplica:
        return self.parts(name).pairing.replica

    async def writable(self, name: str) -> None:
        """Wait until that broker may write and, in a synchronous pair, has its slave."""
        role = self.replica(name)

        def is_writable() -> bool:
            has_copies = role.min_copies == 1 or role.followers.counted() is not None
            return role.is_master and role.may_write(trio.current_time()) is None and has_copies

        await wait_for(is_writable, 60)


async def started(world: World, store: StoreConfig, mode: str, names: str = "ab") -> PairServers:
    """Start a pair, and wait until `a` accepts sends."""
    servers = PairServers(world, store, mode, names)
    await servers.up(*servers.nameserver_names)
    await servers.up(*names)
    await servers.writable("a")
    return servers
