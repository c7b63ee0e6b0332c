"""Tells every nameserver that this proxy is there, so that `doctor` and the console can list it."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio
from msgspec.structs import replace

from broker_trio import __version__
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.runtime.address_list import AddressList
from broker_trio.runtime.config_file import FileReport
from broker_trio.wire.bodies.facts import PROXY_HEARTBEAT_S
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader

GOODBYE_S: Final = 0.5


async def announce(
    calls: Calls,
    nameservers: AddressList,
    describe: Callable[[], ProxyHeartbeatRequestHeader],
    stopping: trio.Event,
) -> None:
    """Send the heartbeats that `describe` makes until `stopping` is set, and then leave the lists.

    A nameserver that is no longer listed is left too, or it would report this proxy as silent.
    """

    async def send(nameserver: str, header: ProxyHeartbeatRequestHeader) -> None:
        # Apache's nameserver refuses it, and `BrokerMasters` reports unreachable ones.
        with suppress(ClientError):
            await calls.ask(nameserver, RequestCode.PROXY_HEARTBEAT, header)

    async def beat(nameserver: str) -> None:
        while True:
            await send(nameserver, describe())
            await trio.sleep(PROXY_HEARTBEAT_S)

    async def leave(nameserver: str) -> None:
        await send(nameserver, replace(describe(), stopping=True))

    async with trio.open_nursery() as beating:
        beating.start_soon(nameservers.run_for_each, beat, leave)
        await stopping.wait()
        beating.cancel_scope.cancel()
    with trio.move_on_after(GOODBYE_S):
        async with trio.open_nursery() as leaving:
            for nameserver in nameservers.addresses:
                leaving.start_soon(leave, nameserver)


def describe_proxy(
    name: str, address: str, *, http_address: str, expiries: dict[str, int], file: FileReport | None
) -> ProxyHeartbeatRequestHeader:
    """Make a heartbeat. `file` is None in a proxy without one, and in a further worker."""
    return ProxyHeartbeatRequestHeader(
        name=name,
        address=address,
        version=__version__,
        server_expiry_s=expiries.get("server"),
        ca_expiry_s=expiries.get("ca"),
        http_address=http_address or None,
        pending_restart=None if file is None else " ".join(file.pending_restart),
        waiting=None if file is None else file.waiting,
    )
