"""Measures how the master of a secured pair bears many TLS clients that return at one moment.

    uv run python -m tests.bench.returning [--clients 1000] [--out docs/benchmarks/NAME.json]

Each client connects, checks the certificate, sends one signed message and stays connected. Before
that as many unauthenticated clients leave in the middle of their handshakes, to see whether memory
comes back.
"""

import argparse
import base64
import http.client
import json
import re
import ssl
import sys
import tempfile
from contextlib import AsyncExitStack
from pathlib import Path

import trio

from broker_trio.broker.failover import survey
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime.host import raise_open_files
from broker_trio.runtime.network import RealNetwork
from broker_trio.wire.bodies.pair import Naming
from broker_trio.wire.frames.command import Command, Serialize
from tests.bench import peers
from tests.bench.secured import Access

LAG = re.compile(
    r'^brokertrio_event_loop_lag_seconds_bucket\{.*le="([^"]+)".*\} (\S+)$', re.MULTILINE
)
SEND = ["pg", "Returning", "TBW102", "4", "0", "0", "1700000000000", "0", "WAIT\x01true\x02"]


def lag_counts(ours: peers.Contender, access: Access) -> dict[float, float]:
    """How often the master's timers were at most so many seconds late."""
    context = ssl.create_default_context(cafile=access.directory / "ca.pem")
    connection = http.client.HTTPSConnection(ours.http, timeout=30, context=context)
    account = base64.b64encode(f"admin:{access.admin_secret}".encode()).decode()
    try:
        connection.request("GET", "/metrics", headers={"Authorization": f"Basic {account}"})
        page = connection.getresponse().read().decode()
    finally:
        connection.close()
    return {float(bound): float(count) for bound, count in LAG.findall(page)}


async def send(client, address: str) -> None:
    ext = dict(zip("abcdefghi", SEND, strict=True))
    command = Command(
        RequestCode.SEND_MESSAGE_V2, ext=ext, body=bytes(128), serialize=Serialize.ROCKETMQ
    )
    response = await client.call(address, command)
    assert response.code == 0, response.remark


async def leave_halfway(ours: peers.Contender, access: Access, count: int) -> dict[str, float]:
    session, before = access.tls.connect("127.0.0.1"), ours.memory()
    session.handshake(b"")
    hello = session.output()
    async with AsyncExitStack() as stack:
        for _ in range(count):
            stream = await stack.enter_async_context(await RealNetwork().connect(ours.broker))
            await stream.send_all(hello)
            assert await stream.receive_some()
        held = ours.memory() - before
    await trio.sleep(12)
    return {
        "strangers_held_mib": held / 2**20,
        "strangers_left_mib": (ours.memory() - before) / 2**20,
    }


async def come_back(ours: peers.Contender, access: Access, count: int) -> dict[str, float]:
    served, leases_ms, failures = [], [], []

    async def one() -> None:
        async with access.client() as client:
            while True:
                try:
                    await send(client, ours.broker)
                    break
                except Unreachable as error:
                    failures.append(error.cause)
                    await trio.sleep(1)
            served.append(trio.current_time())
            await trio.sleep_forever()

    async with access.client("admin") as admin, trio.open_nursery() as clients:
        await send(admin, ours.broker)
        lags, cpu_s, memory = lag_counts(ours, access), ours.cpu_s(), ours.memory()
        began, naming = trio.current_time(), Naming(broker_name="broker-a")
        for _ in range(count):
            clients.start_soon(one)
        while len(served) < count:
            status = await survey.ask(admin, ours.broker, RequestCode.PAIR_STATUS, naming)
            leases_ms.append(status.lease_ms)
            await trio.sleep(0.1)
        cpu_s, memory = ours.cpu_s() - cpu_s, ours.memory() - memory
        lags = {bound: now - lags[bound] for bound, now in lag_counts(ours, access).items()}
        clients.cancel_scope.cancel()
    return {
        "all_served_s": served[-1] - began,
        "loop_late_at_most_ms": 1_000
        * min(bound for bound, seen in lags.items() if seen == max(lags.values())),
        "failed_attempts": len(failures),
        "lease_left_min_ms": min(leases_ms),
        "broker_cpu_ms_each": 1_000 * cpu_s / count,
        "memory_kib_each": memory / 1_024 / count,
    }


async def measure(ours: peers.Contender, count: int) -> dict[str, float]:
    access = Access(ours)
    with trio.fail_after(180):
        await access.add_account(ours)
        figures = await leave_halfway(ours, access, count) | await come_back(ours, access, count)
    return {"clients": count} | {name: round(value, 2) for name, value in figures.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--clients", type=int, default=1_000)
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()
    raise_open_files()
    with tempfile.TemporaryDirectory(prefix="broker-trio-bench-") as name:
        ours = peers.start_ours(Path(name), "--secure", pair=True)
        try:
            text = json.dumps(trio.run(measure, ours, options.clients), indent=1) + "\n"
        finally:
            ours.stop()
    sys.stdout.write(text)
    if options.out:
        options.out.write_text(text)


if __name__ == "__main__":
    main()
