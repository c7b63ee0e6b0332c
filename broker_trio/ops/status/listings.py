"""Builds an `Observation` from the JSON of other commands, for hosts whose release lacks `status`.

Only a host of the cluster can reach its servers. During an upgrade, the playbooks run `cluster
nameservers`, `cluster list` and `pair status` there, and judge the output on the controller. These
commands report no backups, pending restarts, proxies or groups, which are therefore unknown.
"""

from collections.abc import Iterable

import msgspec

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.ops.status.observation import BrokerReply, NameserverReply, Observation


class _NameserverListing(msgspec.Struct):
    nameserver: str
    error: str = ""
    missing: tuple[str, ...] = ()


class _BrokerListing(msgspec.Struct):
    broker: str
    id: int
    address: str
    version: str = ""
    error: str = ""
    refuses: str = ""
    drained: bool = False


class _Listings(msgspec.Struct):
    nameservers: list[_NameserverListing] = []
    brokers: list[_BrokerListing] = []


def read_listings(nameservers: str, brokers: str, pairs: Iterable[PairView]) -> Observation:
    """Read the output of `cluster nameservers --json` and of `cluster list --json`.

    Either is "" if its command printed nothing. `pairs` come from `read_view`. Raises
    `msgspec.DecodeError`.
    """
    rows = _decode(brokers).brokers
    return Observation(
        nameservers=tuple(
            NameserverReply(row.nameserver, row.error, lacks=row.missing)
            for row in _decode(nameservers).nameservers
        ),
        brokers=tuple(map(_read_broker, rows)),
        pairs=tuple(pairs),
        drained=frozenset(row.broker for row in rows if row.drained),
    )


def _decode(text: str) -> _Listings:
    return msgspec.json.decode(text or "{}", type=_Listings)


def _read_broker(row: _BrokerListing) -> BrokerReply:
    # The listing writes our version as `0.13.0 (as V5_3_4)`.
    version = None if row.error else row.version.partition(" ")[0]
    return BrokerReply(row.broker, row.address, row.id, row.error, version, row.refuses)
