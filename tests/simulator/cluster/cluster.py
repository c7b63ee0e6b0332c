"""Runs a cluster of real nameservers and brokers on simulated machines.

Scenarios build their servers with this class. `world` holds the machines (`Node`) and the network
of one run, and `history` records what clients and brokers did, for the checks at the end:

    cluster = SimCluster(world, brokers=1, nameservers=1, store=…)   all machines are off
    await cluster.start()                                            until all servers serve
    cluster.kill("b0", power=True); await cluster.up("b0")

The servers run with all their tasks; only disk, network, clock and random generator are simulated.
HTTP is off, because its server needs real sockets. Files are small, so that a hundred messages fill
several segments, consume queues and index files.

`plant` is called with each broker as soon as it serves. Tests use it to plant a bug, and then
expect a checker to find that bug.
"""

from collections import defaultdict
from collections.abc import Callable
from typing import Any, ClassVar, Final

import msgspec
import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.assembly import BrokerParts
from broker_trio.broker.config import BrokerConfig, HttpSection
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.errors import StoreFailed
from broker_trio.namesrv.app import NameserverApp
from broker_trio.namesrv.config import NameserverConfig, NameserverHttp
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import Connect
from broker_trio.sim.network import SimHost
from broker_trio.sim.promises import Cells
from broker_trio.sim.world import Node, World
from broker_trio.store.config import KIB, StoreConfig
from broker_trio.store.store import Store
from tests.simulator.cluster.history import BrokerLife, History

Plant = Callable[[BrokerApp], None]

LAG_S: Final = 5.0  # interval of measuring timer delays, of which virtual time has none
READY_S: Final = 30.0
"""Virtual seconds until a started server must serve."""

SMALL: Final = StoreConfig(
    flush_disk_type="ASYNC_FLUSH",
    when_disk_full="delete",
    commit_log_segment_bytes=80 * KIB,
    consume_queue_segment_units=32,
    index_slots=16,
    index_items=64,
    message_size_max=8 * KIB,
    reserve_bytes=8 * KIB,
    unflushed_bytes_max=256 * KIB,
)
"""The smallest segments that a broker accepts: one must have room for 64 KiB of properties."""

SYNC: Final = msgspec.structs.replace(SMALL, flush_disk_type="SYNC_FLUSH")


def sound(_: BrokerApp) -> None:
    """The `plant` of a run without a bug."""


class SimCluster:
    """All servers of one world, by host name: `ns0`, `ns1`, … and `b0`, `b1`, …"""

    pair_key: ClassVar[bytes] = b""  # the secret that the replicas of a pair share

    def __init__(
        self,
        world: World,
        *,
        brokers: int | list[str] = 1,
        nameservers: int = 1,
        store: StoreConfig = SMALL,
        cold: float = 0.0,
        tolerates: tuple[type[Exception], ...] = (),
        plant: Plant = sound,
    ) -> None:
        """`cold`: share of reads that miss the page cache, until the last fault is over.

        `brokers`: their number, or their host names.
        `tolerates`: exceptions that may stop a broker; the scenario checks them.
        """
        self.world = world
        self.history = History()
        self.nameserver_names: list[str] = []
        self.broker_names: list[str] = []
        self._cold = cold
        self._tolerates = tolerates
        self.nameserver_apps: dict[str, NameserverApp] = {}
        self.apps: dict[str, BrokerApp] = {}
        self.store = store
        self._plant = plant
        self.dial: Callable[[SimHost], Connect] = through  # how simulated clients connect
        self.overrides: dict[str, dict[str, Any]] = defaultdict(dict)
        """Settings to override, by host. They apply from the next start."""
        self.arguments: dict[str, dict[str, Any]] = defaultdict(dict)
        """Further keyword arguments of a server's constructor, by host, for its next start."""
        self._ready: dict[str, trio.Event] = {}
        for number in range(nameservers):
            self.add_nameserver(f"ns{number}")
        if isinstance(brokers, int):
            brokers = [f"b{number}" for number in range(brokers)]
        for name in brokers:
            self.add_broker(name)
        # Notes which faults strike in which durability mode, for the run's result.
        world.cells = self.cells = Cells(self, world.network)

    # ---- servers

    def add_nameserver(self, name: str) -> None:
        """Add a machine that is off."""
        self.nameserver_names.append(name)
        self.world.node(name, self._nameserver)

    def add_broker(self, name: str) -> None:
        """Add a machine that is off."""
        self.broker_names.append(name)
        node = self.world.node(name, self._broker, tolerates=self._tolerates)
        node.disk.cold = self._cold
        self.history.lives[name] = BrokerLife()
        self._watch(node)

    def forget(self, name: str) -> None:
        """Take a server that has ended out of the cluster, so that nothing starts or checks it."""
        if name in self.broker_names:
            self.broker_names.remove(name)
            del self.apps[name]
        else:
            self.nameserver_names.remove(name)
            del self.nameserver_apps[name]

    async def _nameserver(self, node: Node) -> None:
        config = msgspec.structs.replace(self.nameserver_config(node), **self.overrides[node.name])
        app = self.nameserver_apps[node.name] = NameserverApp(
            node.clock, node.disk, node.network, config, **self.arguments[node.name]
        )
        await self._serve(node, app)

    async def _broker(self, node: Node) -> None:
        app = self.apps[node.name] = BrokerApp(
            node.clock,
            node.disk,
            node.network,
            node.entropy,
            msgspec.structs.replace(
                msgspec.structs.replace(self.broker_config(node), **self.world.broker_settings),
                **self.overrides[node.name],
            ),
            **{"pair_key": self.pair_key, **self.arguments[node.name]},
        )
        await self._serve(node, app)

    async def _serve(self, node: Node, app: BrokerApp | NameserverApp) -> None:
        node.server = app
        if isinstance(app, NameserverApp):
            app.lag.interval_s = LAG_S
        async with trio.open_nursery() as nursery:
            await nursery.start(app.run, node.stopping)
            if isinstance(app, BrokerApp):
                assert app.parts is not None
                app.parts.loop_lag.interval_s = LAG_S
                self._plant(app)
                self._turn(node.name, "ready")
            self._ready[node.name].set()

    def nameserver_config(self, _node: Node) -> NameserverConfig:
        """The settings of the nameserver on this machine."""
        return NameserverConfig(
            listen=f"0.0.0.0:{NAMESERVER_PORT}",
            allow_insecure_listen=True,
            http=NameserverHttp(address=""),
        )

    def broker_config(self, node: Node) -> BrokerConfig:
        """The settings of the broker on this machine."""
        return BrokerConfig(
            broker_name=node.name,
            listen=f"0.0.0.0:{BROKER_PORT}",
            address=f"{node.network.ip}:{BROKER_PORT}",
            vip_channel=False,
            nameservers=tuple(self.nameserver_addresses),
            allow_insecure_listen=True,
            http=HttpSection(address=""),
            store=self.store,
        )

    @property
    def nameserver_addresses(self) -> list[str]:
        return [f"{name}:{NAMESERVER_PORT}" for name in self.nameserver_names]

    # ---- starts and ends

    def _turn(self, name: str, what: str) -> None:
        """Record an event of a broker's process in the history: "ready", "kill" or "power"."""
        self.history.lives[name].add(what, trio.current_time())
        self.world.log("life", name, what)

    def _watch(self, node: Node) -> None:
        """Note every end of a broker's process in the history."""
        die = node.disk.on_crash

        def crashed(power: bool) -> None:
            if power or node.running:  # else no process exited
                self._turn(node.name, "power" if power else "kill")
            die(power)

        node.disk.on_crash = crashed

    def node(self, name: str) -> Node:
        return self.world.nodes[name]

    def parts(self, name: str) -> BrokerParts:
        """The components (store, tables and so on) of a broker that has started."""
        parts = self.apps[name].parts
        assert parts is not None
        return parts

    def row(self, name: str) -> str:
        """Return the broker's durability mode for `Cells`: "SYNC" or "ASYNC", or "" if down."""
        flush = self.store.flush_disk_type.removesuffix("_FLUSH")
        return flush if self.node(name).alive else ""

    def partner(self, name: str) -> str:
        """Return "", since these brokers have no second replica. `Pair` overrides this."""
        del name
        return ""

    def follows(self, name: str) -> bool:
        """Return False, since none of these brokers is a slave. `Pair` overrides this."""
        del name
        return False

    def serving_stores(self) -> dict[str, Store]:
        """The stores that consumers read from, by broker name."""
        return {name: app.parts.store for name, app in self.apps.items() if app.parts is not None}

    async def start(self) -> None:
        """Start all servers that do not run, and wait until all serve."""
        names = [*self.nameserver_names, *self.broker_names]
        for name in names:
            if not self.node(name).running:
                self.begin(name)
        for name in names:
            await self.ready(name)

    def begin(self, name: str) -> None:
        """Start one server, without waiting until it serves."""
        self._ready[name] = trio.Event()
        self.node(name).start()

    def is_serving(self, name: str) -> bool:
        return self.node(name).alive and self._ready[name].is_set()

    async def ready(self, name: str) -> None:
        """Wait until a server serves. Raises `trio.TooSlowError` after 30 s."""
        with trio.fail_after(READY_S):
            await self._ready[name].wait()

    async def up(self, name: str) -> None:
        """Wait until a server has exited, start it again and wait until it serves."""
        await self.node(name).stopped()
        self.begin(name)
        await self.ready(name)

    async def up_again(self, name: str) -> int:
        """Start a server again and again until it serves despite faults; return the attempts."""
        starts = 0
        while True:
            await self.node(name).stopped()
            self.begin(name)
            starts += 1
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._until_stopped, name, nursery.cancel_scope)
                await self.ready(name)
                nursery.cancel_scope.cancel()
            if self._ready[name].is_set():
                return starts

    async def _until_stopped(self, name: str, scope: trio.CancelScope) -> None:
        await self.node(name).stopped()
        scope.cancel()

    def kill(self, name: str, *, power: bool = False) -> None:
        """Kill a server as `kill -9` does, or with `power` cut its machine's power."""
        self.node(name).kill(power=power)

    async def end(self, name: str, *, power: bool = False) -> None:
        """Kill a server and wait until it has exited."""
        self.kill(name, power=power)
        await self.node(name).stopped()

    async def stop(self, name: str) -> None:
        """Ask a server to stop and wait until it has exited."""
        await self.node(name).stop()

    def healed(self) -> None:
        """End all faults, and record the time from which recovery is measured."""
        self.world.network.heal_all()
        for node in self.world.nodes.values():
            node.disk.faults.clear()
            node.disk.resume()
            node.thaw()
            node.disk.slow = 1.0
            node.disk.cold = 0.0
        self.history.healed_at = trio.current_time()
        self.world.calm = True
        self.world.log("healed")

    def store_failed(self, name: str) -> bool:
        """Whether a server exited by `StoreFailed`."""
        return _holds(self.node(name).crash, StoreFailed)


def _holds(error: BaseException | None, kind: type[BaseException]) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(_holds(inner, kind) for inner in error.exceptions)
    return isinstance(error, kind)
