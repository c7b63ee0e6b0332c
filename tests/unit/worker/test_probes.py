"""One address cannot take all connections of a worker's HTTP port."""

import sys
from contextlib import AsyncExitStack

import pytest
import trio

from broker_trio.worker.probes import LIMITS, WorkerProbes
from tests.ports import take_port


@pytest.mark.skipif(sys.platform != "linux", reason="does not apply: only Linux has 127.0.0.2")
async def test_silent_connections_of_one_address_do_not_fail_the_liveness_probe() -> None:
    address = ("127.0.0.1", take_port())
    probes = WorkerProbes(pytest.fail, pytest.fail)  # /livez needs no report
    async with probes.serving(address), AsyncExitStack() as streams:
        for _ in range(LIMITS.connections_max):
            silent = await trio.open_tcp_stream(*address, local_address="127.0.0.2")
            await streams.enter_async_context(silent)
        async with await trio.open_tcp_stream(*address) as stream:
            await stream.send_all(b"GET /livez HTTP/1.0\r\n\r\n")
            assert (await stream.receive_some()).startswith(b"HTTP/1.1 200")
