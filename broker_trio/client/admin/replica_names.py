"""Finds the replica name, such as `broker-a/2`, of the broker at an address, and the reverse.

Commands show and accept these names, which do not change with a replica's role. Routes do not have
them, because a master's broker id is always 0. So the brokers themselves are asked.
"""

from collections.abc import Mapping

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.pairs.statuses import NO_PAIR, status_of
from broker_trio.client.admin.problems import NoSuchBroker
from broker_trio.client.routes.calls import Calls
from broker_trio.model.names import replica_name
from broker_trio.model.pair import MemberStatus
from broker_trio.model.route import BrokerData


async def fetch_replica_names(calls: Calls, broker_names: Mapping[str, str]) -> dict[str, str]:
    """Return the name of each replica. Both mappings are by address.

    One that reports no replica id keeps its broker name: it is in no pair, is Apache's, is silent,
    or refuses this account.
    """
    asked = await ask_each(
        {address: address for address in broker_names},
        lambda address: status_of(calls, address, broker_names[address]),
    )
    return dict(broker_names) | {
        address: replica_name(broker_names[address], status.replica_id)
        for address, status in asked.answers.items()
        if isinstance(status, MemberStatus)
    }


async def find_replica(calls: Calls, wanted: str, data: BrokerData) -> str:
    """Return the address of the replica `wanted` among those of `data`. Raises `NoSuchBroker`."""
    registered = dict.fromkeys(data.broker_addrs.values(), data.broker_name)
    names = await fetch_replica_names(calls, registered)
    for address, name in names.items():
        if name == wanted:
            return address
    # Its instance is broker-a-1, so `doctor --host` calls even a broker in no pair broker-a/1.
    if len(names) == 1 and wanted == replica_name(data.broker_name, 1):
        (address,) = names
        if await status_of(calls, address, data.broker_name) == NO_PAIR:
            return address
    known = [f"{name} at {address}" for address, name in names.items()]
    raise NoSuchBroker(f"no registered replica responds as {wanted}", known)
