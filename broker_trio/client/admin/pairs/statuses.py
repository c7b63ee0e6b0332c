"""Asks the replicas and nameservers of a pair for their statuses, and replicas to take actions.

`ask_pair` finds a pair's servers in this order:

    nameservers ─▶ registered replicas ─▶ their peers and their own list of nameservers
                          └──────── STATUS of each ────────┘ ─▶ PairView

This is the I/O behind `mq.admin.pairs`. A replica that is not registered is found by its peer's
status, or by an address that the caller gives. A server that gives no status raises no error: it is
listed in the view's `silent` with the reason, because safety checks must know who is missing.

Nameservers are asked too, because they keep each pair's epoch record.
"""

from collections.abc import Iterable
from typing import Final

from broker_trio.client.admin.asking import ask_each, has_timed_out
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.client.errors import (
    AccessRefused,
    BrokerRefused,
    ClientError,
    NotAllowed,
    TlsRefused,
)
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.pair import EpochRecord, MemberStatus
from broker_trio.remoting.client import Unreachable
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.bodies.route import ClusterInfo, decode_cluster_info

STATUS_S_MAX: Final = 1.0  # a host that hangs must not hold up its own replacement
ACTION_S: Final = 15.0  # beyond the timeout of a request: a replica may have to catch up first
NO_PAIR: Final = "it is no part of a pair"
ROUNDS_MAX: Final = 3  # rounds of asking the peers that other replicas name


async def registered(calls: Calls, nameservers: Iterable[str]) -> dict[str, set[str]]:
    """Return the registered addresses of each broker name, from all nameservers that respond.

    Raises `AccessRefused` or `TlsRefused` if none responds and one refuses this client.
    """

    async def ask(address: str) -> ClusterInfo:
        response = await calls.ask(address, RequestCode.GET_BROKER_CLUSTER_INFO)
        return decode_cluster_info(response.body, response.serialize)

    found: dict[str, set[str]] = {}
    asked = await ask_each({one: one for one in nameservers}, ask)
    for problem in asked.problems.values():
        if not asked.answers and isinstance(problem, AccessRefused | TlsRefused):
            raise problem
    for info in asked.answers.values():
        for name, data in info.broker_addr_table.items():
            found.setdefault(name, set()).update(data.broker_addrs.values())
    return found


async def status_of(
    calls: Calls, address: str, name: str, *, within_s: float | None = None
) -> MemberStatus | str:
    """Return a server's status, or why it gives none in `within_s` (a second by default).

    Raises `NotAllowed`.
    """
    found = await _ask_status(calls, address, name, within_s=within_s)
    return found if isinstance(found, MemberStatus) else str(found)


async def _ask_status(
    calls: Calls, address: str, name: str, *, within_s: float | None
) -> MemberStatus | Exception | str:
    """Do as `status_of`, but return the error itself if the server has not responded."""
    body = bodies.encode(bodies.Naming(broker_name=name))
    within_s = min(STATUS_S_MAX if within_s is None else within_s, calls.timeout_s)
    try:
        response = await calls.ask(address, RequestCode.PAIR_STATUS, body=body, within_s=within_s)
        return bodies.decode(response.body, MemberStatus)
    except NotAllowed:
        raise
    except BrokerRefused as error:
        if error.code == ResponseCode.REQUEST_CODE_NOT_SUPPORTED:
            return NO_PAIR
        return error.remark
    except (ClientError, Unreachable, RemoteProtocolError) as error:
        return error


async def ask_pair(
    calls: Calls,
    nameservers: Iterable[str],
    name: str,
    replicas: Iterable[str],
    *,
    within_s: float | None = None,
) -> PairView:
    """Ask these replicas, their peers and their nameservers, each as `status_of` does."""
    wanted = set(replicas)
    found: dict[str, MemberStatus] = {}
    silent: dict[str, str] = {}
    tls_refused: set[str] = set()
    timed_out: set[str] = set()

    async def ask(addresses: Iterable[str]) -> dict[str, MemberStatus]:
        """Return the statuses of these addresses, and note the silent ones."""

        async def one(address: str) -> MemberStatus | str:
            status = await _ask_status(calls, address, name, within_s=within_s)
            if isinstance(status, TlsRefused):
                tls_refused.add(address)
            elif isinstance(status, Exception) and has_timed_out(status):
                timed_out.add(address)
            return status if isinstance(status, MemberStatus) else str(status)

        asked = await ask_each({address: address for address in addresses}, one)
        # Here the only problem is `NotAllowed`. It is raised if all these servers refuse this
        # client and no replica has given a status yet. Otherwise a server that refuses counts as
        # silent.
        if not found:
            asked.require_any()
        reported = asked.answers
        silent.update({address: str(why) for address, why in asked.problems.items()})
        silent.update({a: why for a, why in reported.items() if isinstance(why, str)})
        return {a: status for a, status in reported.items() if isinstance(status, MemberStatus)}

    for _ in range(ROUNDS_MAX):
        found |= await ask(sorted(wanted - found.keys() - silent.keys()))
        wanted |= {address for status in found.values() for address in status.peers}
    # Only a replica of a pair reports `kept`, its state on disk. A slave of an Apache master
    # reports `classic` instead.
    members = {a: s for a, s in sorted(found.items()) if s.kept is not None}
    # Ask the nameservers that the replicas use, since their majority is the one that counts. The
    # caller's list serves only if no replica has named any.
    known = {address for status in members.values() for address in status.nameservers}
    known = known or set(nameservers)
    nameserver_statuses = await ask(sorted(known))
    return PairView(
        broker_name=name,
        replicas=members,
        nameservers={a: s for a, s in nameserver_statuses.items() if s.is_nameserver},
        silent=silent,
        tls_refused=frozenset(tls_refused),
        timed_out=frozenset(timed_out),
        nameserver_count=len(known),
        classic={a: s for a, s in sorted(found.items()) if s.classic is not None},
    )


async def records_of(calls: Calls, address: str) -> bodies.Table | str:
    """Return all epoch records of a nameserver, or why it did not respond."""
    body = bodies.encode(bodies.Naming(broker_name="", table=True))
    try:
        response = await calls.ask(address, RequestCode.PAIR_STATUS, body=body)
        return bodies.decode(response.body, bodies.Table, bytes_max=bodies.TABLE_BYTES_MAX)
    except (ClientError, Unreachable, RemoteProtocolError) as error:
        return str(error)


async def adopt(calls: Calls, address: str, records: dict[str, EpochRecord]) -> None:
    """Give these epoch records to a nameserver that has lost its own. Raises as `Calls.ask`."""
    body = bodies.encode(bodies.Adoption(records=records))
    await calls.ask(address, RequestCode.PAIR_ADOPT, body=body)


async def send_action(calls: Calls, address: str, asked: bodies.PairAction) -> MemberStatus:
    """Send one action. Raises `BrokerRefused` with the replica's reason, and as `Calls.ask`."""
    response = await calls.ask(
        address, RequestCode.PAIR_ORDER, body=bodies.encode(asked), longer_s=ACTION_S
    )
    return bodies.decode(response.body, MemberStatus)
