"""Bounds what a thousand TLS clients that return at one moment cost a secured pair.

Each client connects, checks the certificate, sends one signed message and stays connected. Before
that as many unauthenticated clients leave in the middle of their handshakes.
"""

import re
from contextlib import AsyncExitStack

import pytest
import trio

from broker_trio.broker.failover import survey
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime.host import raise_open_files
from broker_trio.runtime.network import RealNetwork
from broker_trio.wire.bodies.pair import Naming
from broker_trio.wire.frames.command import Command, Serialize
from tests.bench.harness.servers import USER, OurCluster
from tests.speed import slowness
from tests.waiting import async_wait_for

pytestmark = pytest.mark.bench
LAG = re.compile(
    r'^brokertrio_event_loop_lag_seconds_bucket\{.*le="([^"]+)".*\} (\S+)$', re.MULTILINE
)
SEND = ["pg", "Returning", "TBW102", "4", "0", "0", "1700000000000", "0", "WAIT\x01true\x02"]


def lag_counts(cluster: OurCluster) -> dict[float, float]:
    """For each bound in seconds, how often the master's timers were at most that late."""
    page = cluster.get(cluster.master, "/metrics")
    return {float(bound): float(count) for bound, count in LAG.findall(page)}


async def send(client, address: str) -> None:
    ext = dict(zip("abcdefghi", SEND, strict=True))
    command = Command(
        RequestCode.SEND_MESSAGE_V2, ext=ext, body=bytes(128), serialize=Serialize.ROCKETMQ
    )
    response = await client.call(address, command)
    assert response.code == 0, response.remark


async def leave_halfway(cluster: OurCluster, count: int) -> None:
    session = cluster.tls.connect("127.0.0.1")
    session.handshake(b"")
    hello = session.output()
    async with AsyncExitStack() as stack:
        for _ in range(count):
            stream = await stack.enter_async_context(
                await RealNetwork().connect(cluster.master.address)
            )
            await stream.send_all(hello)
            assert await stream.receive_some()
    await trio.sleep(12)  # The deadlines of these handshakes pass.


async def come_back(cluster: OurCluster, count: int) -> dict[str, float]:
    served, leases_ms, failures = [], [], []

    async def one() -> None:
        async with cluster.client(USER) as client:
            while True:
                try:
                    await send(client, cluster.master.address)
                    break
                except Unreachable as error:
                    failures.append(error.cause)
                    await trio.sleep(1)
            served.append(trio.current_time())
            await trio.sleep_forever()

    async def are_all_served() -> bool:
        naming = Naming(broker_name="broker-a")
        status = await survey.ask(admin, cluster.master.address, RequestCode.PAIR_STATUS, naming)
        leases_ms.append(status.lease_ms)
        return len(served) == count

    async with cluster.client() as admin, trio.open_nursery() as clients:
        await send(admin, cluster.master.address)
        lags, began = lag_counts(cluster), trio.current_time()
        for _ in range(count):
            clients.start_soon(one)
        await async_wait_for(are_all_served, "a response to every client", 180, pause_s=0.1)
        lags = {bound: now - lags[bound] for bound, now in lag_counts(cluster).items()}
        clients.cancel_scope.cancel()
    return {
        "all_served_s": served[-1] - began,
        "loop_late_at_most_ms": 1_000
        * min(bound for bound, seen in lags.items() if seen == max(lags.values())),
        "failed_attempts": len(failures),
        "lease_left_min_ms": min(leases_ms),
    }


def test_a_thousand_clients_are_served_in_ten_seconds(tmp_path):
    """The limits are by the clock, so the machine must be idle.

    The ten seconds are those of a good machine: this process plays all clients, and their
    handshakes keep its core busy all the time.
    """
    raise_open_files()
    settings = {"BROKER_TRIO__REPLICATION__TAKEOVER": "auto"}
    with OurCluster(tmp_path, is_pair=True, is_secured=True, settings=settings) as cluster:
        cluster.start()
        trio.run(leave_halfway, cluster, 1_000)
        figures = trio.run(come_back, cluster, 1_000)
    assert figures["all_served_s"] <= 10 * slowness(), figures
    assert figures["loop_late_at_most_ms"] <= 50, figures
    assert figures["lease_left_min_ms"] > 0, figures
