"""Finds out whether `bench capacity` may run, how much it may write, and who would notice.

That command loads each pair of a live cluster until its latency exceeds a limit. run.py calls these
checks when it plans the run, and repeats some during the load. They refuse an unhealthy pair, a
broker that does not report its load, and a disk without room. A disk's *limit* is the usage at
which its broker deletes unread messages. `NAME` is the benchmark's temporary topic and group.
"""

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.view import PairView, label
from broker_trio.client.admin.statistics import Summary
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.names import CANARY_GROUP
from broker_trio.model.parse.sizes import size_text
from broker_trio.ops.capacity.load import NAME
from broker_trio.ops.capacity.readings import MetricsReading, read_page
from broker_trio.ops.connection.identity import CommandIdentity
from broker_trio.ops.doctor.cluster_facts import find_http_address
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.ops.http import http_get
from broker_trio.ops.views.clients import members_of
from broker_trio.runtime.ambient import wall_ms
from broker_trio.wire.bodies.facts import HostFacts

DISK_MARGIN_RATIO: Final = 0.05  # DiskFullSoon pages when a disk is this near to its limit.
BYTES_MIN: Final = 16 << 20
QUIET_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class LoadedReplica:
    """A replica, and the room that its disk had before any load."""

    name: str
    address: str
    http_address: str
    room_bytes: int


@dataclass(frozen=True, slots=True)
class LoadedPair:
    """A pair or a single broker that may be loaded. Its first replica is the master."""

    name: str
    replicas: tuple[LoadedReplica, ...]
    waits_for_flush: bool  # The master has SYNC_FLUSH.
    epoch: int  # Grows with each change of master or in-sync replicas; 0 for a single broker.


def compute_room(facts: HostFacts) -> int:
    """Return a disk's room: the bytes left until `DISK_MARGIN_RATIO` below its limit."""
    allowed = int(facts.disk_total * (facts.disk_limit_ratio - DISK_MARGIN_RATIO))
    return max(allowed - (facts.disk_total - facts.disk_free), 0)


def choose_bytes_per_pair(rooms: Mapping[str, int], bytes_max: int) -> int:
    """Return how many bytes each pair may write. Raises `SafetyRefusal` if disks are too full.

    `rooms` has the room of each pair's fuller replica. Pairs may share a disk, so all of them
    together get at most half of the smallest room.
    """
    pair = min(rooms, key=rooms.__getitem__)
    shares = 2 * len(rooms)
    if rooms[pair] < shares * BYTES_MIN:
        raise SafetyRefusal(
            f"a disk of {pair} has {size_text(rooms[pair])} left until it is within 5 points of "
            f"store.disk_used_ratio_force, and the load needs {size_text(shares * BYTES_MIN)}",
            "broker-trio runbook DiskFullSoon",
        )
    return min(bytes_max, rooms[pair] // shares)


async def fetch_facts(cluster: Cluster, name: str, address: str) -> HostFacts:
    """Return a broker's report on its disk and load. Raises `SafetyRefusal` without one."""
    response = await cluster.admin.hosts.facts(address, wall_ms)
    if response is None or response[0].load is None:
        raise SafetyRefusal(
            f"{name} does not report its load, so an overload could break it unnoticed",
            "measure only brokers of broker-trio; broker-trio cluster list shows their versions",
        )
    return response[0]


async def read_metrics(name: str, http_address: str, identity: CommandIdentity) -> MetricsReading:
    """Fetch and parse a server's metrics. Raises `Failure`."""
    result = await http_get(http_address, "/metrics", identity)
    if result is None or result.status != HTTPStatus.OK:
        outcome = "did not respond" if result is None else f"gave status {result.status}"
        raise Failure(
            f"{http_address}/metrics of {name} {outcome}; the measurement needs "
            f"that port, and an account that may read metrics"
        )
    try:
        return read_page(result.body.decode(errors="replace"), trio.current_time())
    except RemoteProtocolError as error:
        raise Failure(f"{http_address}/metrics of {name} cannot be read: {error}") from error


async def find_replicas(cluster: Cluster, view: PairView) -> dict[str, str]:
    """Return each replica's address by name, the master's first. Raises `SafetyRefusal`."""
    pair = view.broker_name
    if not view.records:  # Only a single broker has no epoch record.
        return await cluster.admin.brokers.masters(broker=pair)
    problem = (await cluster.admin.pairs.verdict(pair)).problem
    master = view.master  # The master's status.
    if problem or master is None:
        raise SafetyRefusal(
            f"{pair} is not healthy: {problem or 'it has no master'}",
            f"broker-trio pair status {shlex.quote(pair)}",
        )
    return {label(status): status.address for status in (master, *view.replicas.values())}


async def inspect_pair(cluster: Cluster, pair: str, identity: CommandIdentity) -> LoadedPair:
    """Collect what a measurement needs to know about a pair and its replicas.

    Raises `Failure` if a load would be unsafe, or if its effects could not be seen.
    """
    view = await cluster.admin.pairs.look(pair, within_s=cluster.calls.timeout_s)
    replicas = []
    flush_modes = []
    for name, address in (await find_replicas(cluster, view)).items():
        facts = await fetch_facts(cluster, name, address)
        http_address = find_http_address(address, facts)
        if not http_address:
            raise SafetyRefusal(
                f"the setting http.address of {name} is empty or on its loopback, "
                f"so its metrics cannot be read from here"
            )
        replica = LoadedReplica(name, address, http_address, compute_room(facts))
        await read_metrics(name, http_address, identity)
        replicas.append(replica)
        flush_modes.append(facts.flush)
    return LoadedPair(pair, tuple(replicas), flush_modes[0] == "SYNC_FLUSH", view.above)


async def refuse_existing_topic(cluster: Cluster) -> None:
    if NAME in await cluster.admin.topics.names():
        raise SafetyRefusal(
            f"the topic {NAME} exists: another measurement is running, or one was killed",
            f"broker-trio topic delete {NAME} --yes",
        )


async def find_other_clients(cluster: Cluster) -> list[str]:
    """Describe who uses any broker, because pairs may share hosts. The canary does not count.

    A producer is known only after its first heartbeat, so the brokers' counters are read too.
    """
    masters = await cluster.admin.brokers.masters()

    async def count_messages() -> dict[str, int]:
        counts = {}
        for name, address in masters.items():
            summary = Summary.of(await cluster.admin.statistics.runtime(address))
            counts[name] = (summary.puts_today or 0) + (summary.gets_today or 0)
        return counts

    before = await count_messages()
    members = await members_of(cluster)
    await trio.sleep(QUIET_S)
    after = await count_messages()
    groups = {
        f"{member.kind} group {member.group}"
        for member in members
        if not member.group.startswith(CANARY_GROUP) and member.group != NAME
    }
    busy = [f"traffic at {name}" for name in masters if after[name] != before[name]]
    return [*busy, *sorted(groups)]
