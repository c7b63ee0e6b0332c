"""Finds the replicas that join, leave or move, what that costs, and when it would lose messages.

A running broker takes its new peers from its file. Its master drops an in-sync slave only when
another replica has that place, so the order within a pair needs no plan.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from broker_trio.ops.deployment.restarts import describe_loss_of_a_replica
from broker_trio.ops.deployment.servers import DeployedServer, Server, Survey, of_kind

MEMBER_ROLES: Final = ("master", "slave")


@dataclass(frozen=True)
class PairChange:
    """How the replicas of one broker name change.

    `stopping` leave or move, and their hosts were read. `lost` are the addresses of the others that
    the staying replicas still have as peers.
    """

    name: str
    staying: list[DeployedServer]
    joining: list[Server]
    stopping: list[DeployedServer]
    lost: list[str]

    @property
    def leaving_addresses(self) -> list[str]:
        return [*(one.address for one in self.stopping), *self.lost]


def list_pair_changes(survey: Survey) -> list[PairChange]:
    """Return a change for each broker name whose replicas differ from the inventory's."""
    brokers = of_kind((*survey.inventory, *survey.deployed), "broker")
    changes = (_compare(survey, name) for name in sorted({one.broker_name for one in brokers}))
    return [one for one in changes if one.joining or one.leaving_addresses]


def _compare(survey: Survey, name: str) -> PairChange:
    replicas = survey.list_replicas(name)
    wanted = [one for one in replicas if one in survey.wanted]
    staying = [deployed for one in wanted if (deployed := survey.find_staying(one))]
    stopping = [one for one in survey.deployed if one.broker_name == name and one not in staying]
    peers = {peer for one in staying for peer in _list_peers(one)}
    return PairChange(
        name=name,
        staying=staying,
        joining=[one for one in wanted if survey.find_staying(one) is None],
        # The files of a whole pair that was stopped by hand are not ours to remove.
        stopping=stopping if replicas or any(one.is_running for one in stopping) else [],
        lost=sorted(peers.difference(one.address for one in (*replicas, *stopping))),
    )


def _list_peers(server: DeployedServer) -> tuple[str, ...]:
    return (*server.peers, *(server.in_force.peers if server.in_force else ()))


def is_moving(survey: Survey, server: DeployedServer) -> bool:
    return any(one.key == server.key for one in survey.wanted)


def find_master_to_degrade(survey: Survey, change: PairChange) -> DeployedServer | None:
    """Return the master that only `degrade` parts from a member that leaves, if there is one."""
    is_leaving = change.lost or any(not is_moving(survey, one) for one in change.stopping)
    members = [one for one in change.staying if survey.find_role(one.address) in MEMBER_ROLES]
    if not is_leaving or len(members) != 1:
        return None
    (master,) = members  # A slave becomes the master before the other member stops.
    does_it_itself = master.is_automatic and master.is_synchronous
    return None if does_it_itself else master


def describe_change(survey: Survey, change: PairChange) -> Iterator[str]:
    """Yield the plan's lines on one broker name."""
    for server in change.stopping:
        deed = "move" if is_moving(survey, server) else "remove"
        line = f"{deed} {server.title}, which keeps its store"
        if survey.find_role(server.address) == "master" and server.peers:
            line += "; it is the master, and switches over first"
        yield line
    for address in change.lost:
        yield f"remove the replica of {change.name} at {address}, which does not respond"
    moving = {one.key for one in change.stopping}
    for wanted in change.joining:
        if wanted.key not in moving:
            yield f"add {wanted.title}" + (", which copies the log" if change.staying else "")
    if change.joining and not change.staying and not change.stopping:
        yield f"{change.name} gets the inventory's topics; `broker-trio topic create` adds others"
    if change.leaving_addresses and change.staying:
        yield f"sends to {change.name} {_describe_sends(survey, change)}"


def _describe_sends(survey: Survey, change: PairChange) -> str:
    if len(survey.list_replicas(change.name)) == 1:
        return "have one copy from then on"
    if find_master_to_degrade(survey, change):
        return "have one copy until a slave is in sync, because its master is degraded"
    roles = [role for one in change.staying if (role := survey.find_role(one.address))]
    if set(MEMBER_ROLES) <= set(roles):
        return "keep two copies"
    effect = describe_loss_of_a_replica(change.staying[0], replicas_left=len(roles))
    return effect if len(roles) > 1 else f"{effect} until a slave is in sync"


def list_replica_problems(survey: Survey, change: PairChange) -> Iterator[str]:
    """Yield why a change could lose acknowledged messages, and what to do instead."""
    if not change.leaving_addresses:
        return
    name = change.name
    running = [one for one in change.stopping if survey.find_responding(one.address)]
    if not survey.list_replicas(name):
        yield describe_removed_broker(name)
    elif not change.staying and not all(is_moving(survey, one) for one in change.stopping):
        yield (
            f"no replica of {name} would stay, and its messages would be lost: keep one in the "
            "inventory for this run, and replace it in the next"
        )
    elif len(running) > 1:
        yield (
            f"{' and '.join(one.title for one in running)} would both stop, and {name} could lose "
            "its master: remove or move one of them in each run"
        )
    elif change.lost or not all(is_moving(survey, one) for one in change.stopping):
        yield from _require_master(survey, change)


def _require_master(survey: Survey, change: PairChange) -> Iterator[str]:
    """Only a master is known to have every acknowledged message."""
    pair = survey.find_pair(change.name)
    if pair is None or not pair.master:
        gone = ", ".join(change.leaving_addresses)
        cause = f" ({pair.text})" if pair and pair.text else ""
        yield (
            f"{change.name} has no master{cause}, so the replica at {gone} may have messages that "
            f"no other has: first start its replicas, or run the playbook failover with -e "
            f"pair={change.name}"
        )


def describe_removed_broker(name: str) -> str:
    return (
        f"{name} runs, but the inventory lacks it, and its messages would be lost: put it back, "
        f"and run the playbook decommission with -e pair={name}"
    )
