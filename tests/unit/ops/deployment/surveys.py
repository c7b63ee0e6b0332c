"""Builds what a plan is made from: servers with a host each, and the status of those that run."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import asdict

from broker_trio.ops.deployment.servers import DeployedServer, HostSurvey, InForce, Kind, Server
from broker_trio.ops.status.answer import ClusterStatus, PairStatus, ServerStatus

PAIR = "broker-a"


def make_server(kind: Kind, host: str, **fields: Any) -> Server:
    fields = {"instance": kind, "address": f"{host}:1", "release": "1-a"} | fields
    return Server(kind=kind, host=host, **fields)


def make_nameservers(hosts: Iterable[str]) -> list[Server]:
    addresses = tuple(f"{host}:1" for host in hosts)
    return [make_server("nameserver", one[:-2], nameservers=addresses) for one in addresses]


def make_replicas(addresses: Mapping[int, str], **fields: Any) -> list[Server]:
    """The replicas of one pair, by their ids. An address is HOST:PORT."""
    return [
        make_server(
            "broker",
            address.partition(":")[0],
            **{
                "instance": f"{PAIR}-{number}",
                "address": address,
                "broker_name": PAIR,
                "nameservers": ("ns:1",),
                "peers": tuple(other for other in addresses.values() if other != address),
                **fields,
            },
        )
        for number, address in addresses.items()
    ]


def deploy(server: Server, *, is_running: bool = True, **fields: Any) -> DeployedServer:
    """The server with its files, and the other `fields`. If it runs, their lists are in force."""
    fields = asdict(server) | fields
    others = tuple(one for one in fields["nameservers"] if one != fields["address"])
    in_force = InForce(nameservers=others, peers=fields["peers"]) if is_running else None
    state = {"is_running": is_running, "is_enabled": True, "in_force": in_force}
    return DeployedServer(**state | fields)


def make_status(servers: Sequence[DeployedServer], roles: Mapping[str, str]) -> ClusterStatus:
    """`roles` are by address. A server has its role only while it runs."""
    rows = tuple(
        ServerStatus(
            kind=one.kind,
            name=one.instance,
            host=one.host,
            address=one.address,
            is_up=one.is_running,
            state="",
            broker_name=one.broker_name,
            role=roles.get(one.address, "") if one.is_running else "",
        )
        for one in servers
        if one.kind in ("nameserver", "broker", "proxy")
    )
    master = next((one.name for one in rows if one.role == "master"), "")
    pair = PairStatus(name=PAIR, is_pair=True, master=master)
    return ClusterStatus(
        is_healthy=True,
        needs_person=False,
        is_reached=True,
        next_command="",
        servers=rows,
        pairs=(pair,),
    )


def make_survey(
    wanted: Iterable[Server],
    deployed: Sequence[DeployedServer],
    roles: Mapping[str, str] | None = None,
    *,
    elsewhere: Sequence[DeployedServer] = (),
    **fields: Any,
) -> HostSurvey:
    """The servers `elsewhere` are in the status, but their hosts have not been read."""
    status = make_status([*deployed, *elsewhere], roles or {})
    return HostSurvey(wanted=tuple(wanted), deployed=tuple(deployed), status=status, **fields)
