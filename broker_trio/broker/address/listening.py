"""Lets the broker serve on the floating address, and registers it while this host has it.

Both replicas listen there all the time, so no client is refused in the moment when the address
arrives. If it never arrives, routes keep the master's own address, and clients are served there.
They listen in the same way on the address of a load balancer with `direct_return`.
"""

from collections.abc import Callable
from typing import Final

import structlog
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.registrar import Registrar
from broker_trio.model.addresses import VIP_OFFSET, neighbour
from broker_trio.model.pair import FloatingStatus
from broker_trio.model.parse.addresses import join_address, split_address

POLL_EVERY_S: Final = 0.25
EVERY_ADDRESS: Final = "0.0.0.0"  # noqa: S104 -- it is only compared

log = structlog.get_logger()


def floating_addresses(config: BrokerConfig) -> tuple[str, ...]:
    """Return each host:port that the broker must bind because of the floating address."""
    host, port = split_address(config.listen)
    if not config.replication.floating_address or host == EVERY_ADDRESS:
        return ()
    address = join_address(config.replication.floating_address, port)
    return (address, neighbour(address, VIP_OFFSET)) if config.vip_channel else (address,)


def check_addresses(config: BrokerConfig) -> tuple[str, ...]:
    """Return each host:port besides `http.address` to which health checks are addressed."""
    if not config.balancer.direct_return:
        return ()
    host, port = split_address(config.http.address)
    if host in (EVERY_ADDRESS, "::"):
        return ()
    balancer_host, _ = split_address(config.balancer.address)
    return (join_address(balancer_host, port),)


def shared_addresses(config: BrokerConfig) -> tuple[str, ...]:
    """Return each host:port that the broker must bind even while its host lacks that address."""
    if config.balancer.direct_return:
        return (config.balancer.address, *check_addresses(config))
    return floating_addresses(config)


async def register_floating(
    config: BrokerConfig,
    is_local: Callable[[str], bool],
    registrar: Registrar,
    report: Callable[[FloatingStatus], None],
) -> None:
    """Register the floating address whenever this host has it. Return if the pair has none."""
    host, (_, port) = config.replication.floating_address, split_address(config.listen)
    while host:
        try:
            is_held = is_local(host)
        except OSError as error:
            log.warning("address.unknown", problem=str(error))
        else:
            registrar.float_at(join_address(host, port) if is_held else "")
            report(FloatingStatus(host, is_held))
        await trio.sleep(POLL_EVERY_S)
