"""Simulates a pair of two brokers with three nameservers, in one of four modes.

The scenarios of replication and failover run such a pair, with the real servers on simulated
machines:

    pair = Pair(world, mode_of(world))         b0 (first master), b1 (first slave), ns0 ns1 ns2
    await pair.wait_healthy()                  until one is master and the other is in sync

    mode   flush   replication   SEND_OK means
    A      ASYNC   async         in the master's page cache
    B      SYNC    async         on the master's disk
    C      ASYNC   sync          in the page cache of both
    D      SYNC    sync          on the disks of both

The seed chooses the mode, so four consecutive seeds cover all four. `watch` checks both replicas
many times a second, and notes every epoch record that comes into force.

While a master is degraded, `min`, the copies that it needs, is 1. A replica's `machine` is its
failover state machine, whose `may_write` returns None or the reason why not.
"""

from collections.abc import Sequence
from typing import ClassVar, Final, NamedTuple, final

import msgspec
import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.config import BrokerConfig, ReplicationSection
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT, host_of
from broker_trio.model.errors import StoreFailed
from broker_trio.model.pair import DurableState
from broker_trio.namesrv.config import NameserverConfig, WitnessSection
from broker_trio.sim.world import Node, World
from broker_trio.store.config import StoreConfig
from broker_trio.store.store import Store
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.pair_watch import PairWatch

NAME: Final = "pair"
BROKERS: Final = ("b0", "b1")
LEARNER: Final = "b2"  # the host of a third replica, in runs that have one
HEALTHY_S: Final = 60.0
RESTORE_MS: Final = 2_000  # a slave that caught up soon counts as in sync, to keep runs short
CHUNK_BYTES: Final = 2_000  # small, so that some acks end in the middle of a burst of sends
LOGGED_BY_WORLD: Final = frozenset({"block", "cut", "stall", "reset", "nameserver"})
"""The world itself records these faults when they strike."""
# How the run's list of faults words each kind that scenarios pass to `Pair.fault`.
WORDS: Final = {
    "step": "clock steps",
    "drift": "clock drifts",
    "disk": "disk slow",
    "eio": "next EIO armed",
    "emptied": "disk emptied",
    "full": "disk full",
    "hang": "disk hangs",
    "old": "old disk put in",
}


class Mode(NamedTuple):
    """A pair's durability: whether SEND_OK waits for the flush, and for how many copies."""

    letter: str
    flushes: bool
    copies: int

    @property
    def store(self) -> StoreConfig:
        return SYNC if self.flushes else SMALL


# Each is named after where a message is when SEND_OK is sent. The letters are those of the docs.
TWO_DISKS: Final = Mode("D", flushes=True, copies=2)
TWO_CACHES: Final = Mode("C", flushes=False, copies=2)
ONE_DISK: Final = Mode("B", flushes=True, copies=1)
ONE_CACHE: Final = Mode("A", flushes=False, copies=1)
SYNCHRONOUS: Final = (TWO_DISKS, TWO_CACHES)
ASYNCHRONOUS: Final = (ONE_DISK, ONE_CACHE)
MODES: Final = (*SYNCHRONOUS, *ASYNCHRONOUS)


def mode_of(world: World, modes: Sequence[Mode] = MODES, shift: int = 1) -> Mode:
    """Return the seed's mode among `modes`.

    The mode changes every `shift` seeds. A scenario that picks one of n scripts by the seed passes
    n, so that each script meets each mode.
    """
    return modes[world.seed // shift % len(modes)]


def with_witness_section(
    config: NameserverConfig, node: Node, nameservers: list[str]
) -> NameserverConfig:
    """Configure a nameserver to keep epoch records, in its section `[witness]`.

    Only its first start counts as that of a new cluster. If it has no records at a later start, it
    knows that it has lost them.
    """
    others = tuple(f"{name}:{NAMESERVER_PORT}" for name in nameservers if name != node.name)
    witness = WitnessSection(others=others, new=node.starts == 1)
    return msgspec.structs.replace(config, witness=witness)


def is_in_sync(master: PairReplica, slave: PairReplica) -> bool:
    """Return whether one replica may write, and the other follows it as an established member."""
    if master.machine.may_write(trio.current_time()) is not None:
        return False
    epoch = master.machine.state.established.epoch
    following = slave.machine.following
    return following is not None and following.epoch == epoch and slave.machine.confirms(epoch)


@final
class Pair(SimCluster):
    """Runs a cluster that consists of one pair."""

    pair_key: ClassVar[bytes] = bytes(range(32))

    def __init__(
        self,
        world: World,
        mode: Mode,
        *,
        plant: Plant = sound,
        store: StoreConfig | None = None,
        cold: float = 0.0,
        replicas: int = 2,
    ) -> None:
        """`store` replaces the mode's store settings, and must have the same flush mode."""
        self.mode = mode
        hosts = (*BROKERS, LEARNER)[:replicas]
        self.settings: dict[str, dict[str, object]] = {name: {} for name in hosts}
        """Further keys of `[replication]` by host, which apply from its next start."""

        def watched(app: BrokerApp) -> None:
            plant(app)
            assert app.parts is not None
            assert app.parts.pairing is not None
            app.parts.pairing.replica.on_change.append(self.watch.poll)

        super().__init__(
            world,
            brokers=replicas,
            nameservers=3,
            store=store or mode.store,
            cold=cold,
            tolerates=(StoreFailed,),
            plant=watched,
        )
        self.watch = PairWatch(self.running_apps, self._peek, two_disks=mode == TWO_DISKS)
        self.watch.on_poll.append(self.cells.poll)

    def nameserver_config(self, node: Node) -> NameserverConfig:
        return with_witness_section(super().nameserver_config(node), node, self.nameserver_names)

    def broker_config(self, node: Node) -> BrokerConfig:
        """Configure a replica. They differ only in id, first role and the others' addresses."""
        number = self.broker_names.index(node.name)
        peer, *others = (f"{name}:{BROKER_PORT}" for name in self.list_others(node.name))
        replication = ReplicationSection(
            replica_id=number + 1,
            role="slave" if number else "master",
            mode="sync" if self.mode.copies == 2 else "async",
            peer=peer,
            others=tuple(others),
            key_file="pair.key",
            restore_after_ms=RESTORE_MS,
            chunk_bytes=CHUNK_BYTES,
            takeover="manual",
        )
        replication = msgspec.structs.replace(replication, **self.settings[node.name])
        config = super().broker_config(node)
        return msgspec.structs.replace(config, broker_name=NAME, replication=replication)

    # ---- state

    @property
    def is_automatic(self) -> bool:
        return all(keys.get("takeover") == "auto" for keys in self.settings.values())

    def _peek(self, name: str, path: str, position: int, size: int) -> bytes:
        return self.node(name).disk.peek(path, position, size)

    def running_apps(self) -> dict[str, BrokerApp]:
        """Return the running brokers that have opened their pair, by host name.

        A killed broker is left out even while its tasks still end: its disk has crashed already.
        """
        return {
            name: app
            for name, app in self.apps.items()
            if self.node(name).alive and app.parts is not None and app.parts.pairing is not None
        }

    def serving_stores(self) -> dict[str, Store]:
        master = self.master_name()
        return {NAME: self.parts(master).store} if master else {}

    def replica(self, name: str) -> PairReplica | None:
        """Return the replica that runs on this host, if there is one."""
        app = self.running_apps().get(name)
        if app is None or app.parts is None or app.parts.pairing is None:
            return None
        return app.parts.pairing.replica

    def kept(self, name: str) -> DurableState | None:
        """Return the state that the replica on this host has saved."""
        replica = self.replica(name)
        return None if replica is None else replica.machine.kept

    def master_name(self) -> str:
        """Return the host that may write now, or ""."""
        now = trio.current_time()
        for name in self.broker_names:
            replica = self.replica(name)
            if replica is not None and replica.machine.may_write(now) is None:
                return name
        return ""

    def other(self, name: str) -> str:
        """Return the host of this replica's peer: its slave or its master."""
        replica = self.replica(name)
        return self.list_others(name)[0] if replica is None else host_of(replica.peer)

    def list_others(self, name: str) -> list[str]:
        return [one for one in self.broker_names if one != name]

    def partner(self, name: str) -> str:
        return self.other(name)

    def row(self, name: str) -> str:
        """Return the mode in which this replica acknowledges: its letter, or "degraded".

        That is its row in sim/promises.py. Returns "" unless it is the master with a lease.
        """
        replica = self.replica(name)
        if replica is None or not self.node(name).alive:
            return ""
        machine = replica.machine
        if not machine.is_master or trio.current_time() >= machine.lease_until:
            return ""
        lone = self.mode.copies == 2 and machine.state.established.min == 1
        return "degraded" if lone else self.mode.letter

    def follows(self, name: str) -> bool:
        """Return whether this replica is attached to the other one."""
        replica = self.replica(name)
        return replica is not None and replica.machine.following is not None

    def list_in_sync(self) -> list[str]:
        """Return the host that may write, and then the one following as an established member."""
        name = self.master_name()
        master = self.replica(name)
        if master is None:
            return []
        others = {one: self.replica(one) for one in self.list_others(name)}
        return [
            name,
            *(one for one, slave in others.items() if slave and is_in_sync(master, slave)),
        ]

    def is_healthy(self) -> bool:
        """Return whether a master may write, its slave is in sync, and a learner follows too."""
        in_sync = self.list_in_sync()
        return len(in_sync) == 2 and all(map(self.follows, self.list_others(in_sync[0])))

    async def wait_healthy(self, within_s: float = HEALTHY_S) -> None:
        """Start all stopped hosts and wait until the pair is healthy. Raises `TooSlowError`."""
        await self.start()
        with trio.fail_after(within_s):
            while not self.is_healthy():  # noqa: ASYNC110 -- there is no event for it
                await trio.sleep(0.05)

    # ---- faults

    def fault(self, *what: object) -> None:
        """Count and log a fault that the caller injects, other than the end of a broker.

        The first argument is the fault's kind, and the others say where it strikes.
        """
        self.history.faults += 1
        self.world.log("fault", *what)
        kind, *where = map(str, what)
        if kind not in LOGGED_BY_WORLD:
            machines = where[:1] if kind in {"disk", "hang"} else where
            self.world.strike(WORDS.get(kind, kind), " ".join(machines))
