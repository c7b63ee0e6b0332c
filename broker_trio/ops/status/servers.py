"""Lists every server that a cluster should have, also a dead one, with its state. No I/O.

A server should be there if it is expected, is registered, or another server knows of it: replicas
name their peers and nameservers, and nameservers remember proxies and the brokers that have left.
"""

from collections.abc import Iterator, Sequence
from itertools import count
from typing import Final

from msgspec.structs import replace

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.addresses import host_of
from broker_trio.model.names import replica_name
from broker_trio.model.pair import MASTER_STATES, MemberStatus, PairState, state_name
from broker_trio.model.route import MASTER_ID
from broker_trio.ops.doctor.cluster_facts import listed_proxies
from broker_trio.ops.doctor.pairs import is_pair
from broker_trio.ops.status.answer import ExpectedServer, ServerKind, ServerRole, ServerStatus
from broker_trio.ops.status.observation import BrokerReply, NameserverReply, Observation
from broker_trio.ops.text import span_text
from broker_trio.wire.bodies.facts import HostFacts, ProxyView

DOWN: Final = "down"
# These states only repeat the role, so a table has another word for them.
PLAIN_STATES: Final = {
    PairState.MASTER: "up",
    PairState.SLAVE: "following",
    PairState.LEARNER: "following",
}
UNREGISTERED: Final = "is not registered at any nameserver that responds"


def broker_name_of(server: ExpectedServer) -> str:
    return server.name.partition("/")[0]


def list_broker_names(seen: Observation, expected: Sequence[ExpectedServer]) -> list[str]:
    """Return the broker names that should be there.

    If any broker is expected, a name that nameservers merely remember was removed on purpose.
    """
    wanted = {broker_name_of(one) for one in expected if one.kind == "broker"}
    return sorted({one.broker_name for one in seen.brokers} | (wanted or set(seen.absent)))


def find_pair(seen: Observation, name: str) -> PairView | None:
    """Return the view of this broker name, if it is a pair."""
    registered = [one.address for one in seen.brokers if one.broker_name == name]
    views = (view for view in seen.pairs if view.broker_name == name)
    return next((view for view in views if is_pair(view, registered)), None)


def list_servers(seen: Observation, expected: Sequence[ExpectedServer]) -> list[ServerStatus]:
    """Return the nameservers, then the brokers by name, then the proxies."""
    found = list(_list_nameservers(seen, expected))
    for name in list_broker_names(seen, expected):
        found += sorted(_list_replicas(seen, name, expected), key=lambda one: one.name)
    found += _list_proxies(seen, expected)
    hosts = {one.address: one.host for one in expected}
    return [replace(one, host=hosts.get(one.address) or one.host) for one in found]


def _host_of(address: str) -> str:
    return host_of(address).strip("[]") if address else ""


def _build_dead(kind: ServerKind, name: str, address: str, problem: str) -> ServerStatus:
    host = _host_of(address)
    return ServerStatus(
        kind=kind, name=name, host=host, address=address, is_up=False, state=DOWN, problem=problem
    )


def _list_pending(facts: HostFacts | ProxyView | None) -> tuple[str, ...] | None:
    return None if facts is None or facts.pending_restart is None else tuple(facts.pending_restart)


def _describe_silence(address: str, error: str) -> str:
    return f"does not respond ({error.removeprefix(f'{address}: ')})"


# -- nameservers ----------------------------------------------------------------------------------


def _list_nameservers(
    seen: Observation, expected: Sequence[ExpectedServer]
) -> Iterator[ServerStatus]:
    responses = {one.address: one for one in seen.nameservers}
    # A pair's view also has the nameservers that only its replicas name.
    for view in seen.pairs:
        for address in (one for replica in view.replicas.values() for one in replica.nameservers):
            if address in view.silent:
                responses.setdefault(address, NameserverReply(address, view.silent[address]))
    names = {one.address: one.name for one in expected if one.kind == "nameserver"}
    for address in names:
        responses.setdefault(address, NameserverReply(address, "it could not be asked"))
    for address, response in responses.items():
        name = names.get(address) or "nameserver"
        if response.error:
            problem = _describe_silence(address, response.error)
            yield _build_dead("nameserver", name, address, problem)
            continue
        facts = response.facts
        yield ServerStatus(
            kind="nameserver",
            name=name,
            host=_host_of(address),
            address=address,
            is_up=True,
            state="up",
            version=None if facts is None else facts.version,
            problem=_judge_nameserver(seen, response),
            pending_restart=_list_pending(facts),
            waiting="" if facts is None else facts.waiting,
        )


def _judge_nameserver(seen: Observation, response: NameserverReply) -> str:
    statuses = [view.nameservers.get(response.address) for view in seen.pairs if view.replicas]
    if any(status is not None and status.forgot for status in statuses):
        return "has lost its epoch records"
    if response.lacks:
        return f"differs from the other nameservers: {', '.join(response.lacks[:3])}"
    return ""


# -- brokers --------------------------------------------------------------------------------------


def _list_replicas(
    seen: Observation, name: str, expected: Sequence[ExpectedServer]
) -> Iterator[ServerStatus]:
    view = next((one for one in seen.pairs if one.broker_name == name), PairView.of(name, ()))
    responses = {one.address: one for one in seen.brokers if one.broker_name == name}
    statuses = {one.address: one for one in (*view.classic.values(), *view.replicas.values())}
    mine = [one for one in expected if one.kind == "broker" and broker_name_of(one) == name]
    hosts = {one.name: one.host for one in mine}
    for replica, address in _find_replicas(seen, view, mine).items():
        response = responses.get(address)
        if address in statuses or (response is not None and not response.error):
            server = _describe_broker(replica, address, response, statuses.get(address), view)
        else:
            error = response.error if response else view.silent.get(address)
            problem = _describe_silence(address, error) if error else UNREGISTERED
            server = _build_dead("broker", replica, address, problem)
        yield replace(
            server,
            broker_name=name,
            host=hosts.get(replica) or server.host,
            is_registered=response is not None and response.broker_id is not None,
        )


def _find_replicas(
    seen: Observation, view: PairView, expected: Sequence[ExpectedServer]
) -> dict[str, str]:
    """Return the address of each replica of one broker name, by the replica's name.

    Sources may know a replica by different addresses, such as a host's name and its IP address.
    """
    name = view.broker_name
    responses = [one for one in seen.brokers if one.broker_name == name]
    statuses = (*view.classic.values(), *view.replicas.values())
    # Each source has replica ids by address, and is more reliable than the one before it.
    sources = [
        {} if view.replicas or expected else seen.absent.get(name, {}),
        {
            one.address: one.broker_id or 0
            for one in responses
            if not one.error or (one.broker_id is not None and not view.replicas)
        },
        *(
            {address: number for address, number in one.peers.items() if address in view.silent}
            for one in view.replicas.values()
        ),
        {one.address: one.replica_id for one in statuses},
    ]
    ids: dict[str, int] = {}
    for source in sources:
        for address, number in source.items():
            ids[address] = number or ids.pop(address, 0)
    if find_pair(seen, name) is not None:  # In a pair, 0 is no id: it is the master's, or unknown.
        free = (number for number in count(1) if number not in ids.values())
        ids = {address: number or next(free) for address, number in ids.items()}
    names = {one.address: one.name for one in expected}
    found = {one.name: one.address for one in expected}
    for address, number in ids.items():
        found[names.get(address) or replica_name(name, number)] = address
    return found or {name: ""}


def _describe_broker(
    name: str,
    address: str,
    response: BrokerReply | None,
    status: MemberStatus | None,
    view: PairView,
) -> ServerStatus:
    facts = None if response is None else response.facts
    role: ServerRole = ""
    state = "up"
    problem = ""
    lag = None
    if status is not None:
        role = _find_role(status)
        state = PLAIN_STATES.get(status.state) or state_name(status.state)
        state = "in sync" if _is_in_sync(view, status) else state
        lag = status.lag
        problem = "" if status.classic is None else status.classic.problem
    elif response is not None and response.broker_id is not None:
        role = "master" if response.broker_id == MASTER_ID else "slave"
    if response is None or response.broker_id is None:
        # A replica without a role registers nowhere, and its pair's verdict says why.
        problem = problem or (UNREGISTERED if role or status is None else "")
    elif response.error:
        problem = _describe_silence(address, response.error)
    return ServerStatus(
        kind="broker",
        name=name,
        host=_host_of(address),
        address=address,
        is_up=True,
        state=state,
        role=role,
        version=None if response is None else response.version,
        lag_bytes=None if lag is None else lag.bytes,
        lag_ms=None if lag is None else lag.ms,
        problem=problem,
        pending_restart=_list_pending(facts),
        waiting="" if facts is None else facts.waiting,
    )


def _find_role(status: MemberStatus) -> ServerRole:
    if status.state in MASTER_STATES:
        return "master"
    if status.state in {PairState.SLAVE, PairState.CATCHING_UP, PairState.FOLLOWING_APACHE}:
        return "slave"
    return "learner" if status.state == PairState.LEARNER else ""


def _is_in_sync(view: PairView, status: MemberStatus) -> bool:
    """Return whether both this slave and its master say so."""
    lags = () if view.master is None else view.master.slaves
    is_counted = any(lag.in_sync and lag.replica_id == status.replica_id for lag in lags)
    return status.state == PairState.SLAVE and is_counted


# -- proxies --------------------------------------------------------------------------------------


def _list_proxies(seen: Observation, expected: Sequence[ExpectedServer]) -> Iterator[ServerStatus]:
    facts = [one.facts for one in seen.nameservers if one.facts is not None]
    views = listed_proxies(facts)
    for view in views:
        if view.is_silent:
            problem = f"has sent no heartbeat for {span_text(view.silent_ms / 1_000)}"
            yield _build_dead("proxy", view.name, view.address, problem)
        else:
            yield ServerStatus(
                kind="proxy",
                name=view.name,
                host=_host_of(view.address),
                address=view.address,
                is_up=True,
                state="up",
                version=view.version,
                pending_restart=_list_pending(view),
                waiting=view.waiting,
            )
    listed = {view.address for view in views}
    for one in expected:
        # Without a nameserver's facts, nothing is known of any proxy.
        if one.kind == "proxy" and facts and one.address not in listed:
            yield _build_dead("proxy", one.name or "proxy", one.address, UNREGISTERED)
