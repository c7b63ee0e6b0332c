"""Configures automatic failover, and tells when a pair is ready for it."""

from typing import Final

from tests.interop.clusters import ServerProcess
from tests.interop.pairs import Pair

FAILOVER: Final = "BROKER_TRIO__REPLICATION__TAKEOVER"


def is_armed(pair: Pair, server: ServerProcess) -> bool:
    status = pair.status(server)
    return status is not None and status.failover is not None and status.failover.peer_is_auto
