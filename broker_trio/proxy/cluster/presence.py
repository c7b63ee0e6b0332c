"""Tells every nameserver that this proxy is there, so that `doctor` and the console can list it."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import trio

from broker_trio import __version__
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.wire.bodies.facts import PROXY_HEARTBEAT_S
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader

GOODBYE_S: Final = 0.5


async def announce(
    calls: Calls,
    nameservers: Sequence[str],
    name: str,
    address: str,
    tls: TlsNetwork,
    stopping: trio.Event,
    http_address: str = "",
) -> None:
    """Send heartbeats until `stopping` is set, and then leave the lists."""

    async def send_heartbeat(nameserver: str) -> None:
        expiries = tls.expiries()
        header = ProxyHeartbeatRequestHeader(
            name=name,
            address=address,
            version=__version__,
            stopping=stopping.is_set(),
            server_expiry_s=expiries.get("server"),
            ca_expiry_s=expiries.get("ca"),
            http_address=http_address or None,
        )
        # Apache's nameserver refuses it, and `BrokerMasters` reports unreachable ones.
        with suppress(ClientError):
            await calls.ask(nameserver, RequestCode.PROXY_HEARTBEAT, header)

    async def beat(nameserver: str) -> None:
        while True:
            await send_heartbeat(nameserver)
            await trio.sleep(PROXY_HEARTBEAT_S)

    async with trio.open_nursery() as beating:
        for nameserver in nameservers:
            beating.start_soon(beat, nameserver)
        await stopping.wait()
        beating.cancel_scope.cancel()
    with trio.move_on_after(GOODBYE_S):
        async with trio.open_nursery() as leaving:
            for nameserver in nameservers:
                leaving.start_soon(send_heartbeat, nameserver)
