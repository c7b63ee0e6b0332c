"""Lets a helper process request the pair status of the broker on its own host.

The *pair status* says, among other things, whether the broker is the master or the slave. One such
helper is broker/address/keeper.py, which holds a floating IP address while its broker is the
master. A helper reads the broker's settings file, and takes from it the address, the TLS settings
and the secret with which the cluster's servers sign their requests.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import msgspec
import trio

from broker_trio.access.secret_file import cluster_identity
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.failover import survey
from broker_trio.model.addresses import host_of
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import MemberStatus
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.tls.connect import name_to_check
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.seams import Clock, Network, ReadFile
from broker_trio.runtime.tls.seam import Tls
from broker_trio.wire.bodies.pair import Naming


@asynccontextmanager
async def local_status(
    config: BrokerConfig, clock: Clock, network: Network, read_file: ReadFile, tls: Tls
) -> AsyncIterator[Callable[[], Awaitable[MemberStatus]]]:
    """Yield a function that requests the broker's status, and raises what `survey.ask` does."""
    naming = Naming(broker_name=config.broker_name)
    # The broker may listen on 0.0.0.0, while its certificate has the address that it registers.
    name = name_to_check(config.address or config.listen, config.tls.names)
    settings = msgspec.structs.replace(config.tls, names={host_of(config.listen): name})
    secured = TlsNetwork(network, settings, read_file, tls)
    identity = cluster_identity(config.auth, read_file)
    client = RemotingClient(through(secured), sign=identity.sign)
    async with client, trio.open_nursery() as nursery:
        nursery.start_soon(identity.watch)
        nursery.start_soon(secured.watch, clock)
        yield lambda: survey.ask(client, config.listen, RequestCode.PAIR_STATUS, naming)
        nursery.cancel_scope.cancel()
