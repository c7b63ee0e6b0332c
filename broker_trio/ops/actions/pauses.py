"""Plans and applies the pause of a consumer group, and its resumption.

A paused group gets no messages, but its consumers see no errors, unlike those of a disabled group.

Slaves get the settings of groups up to a second after their master. So `apply_pause` waits for the
slaves: otherwise an immediate failover would undo the change.
"""

import shlex
from typing import Any, Final, NamedTuple

import anyio

from broker_trio.client.admin.accounts.accounts import is_foreign
from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import Replica
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.groups import is_hidden
from broker_trio.client.admin.problems import BrokerAbsent, listed
from broker_trio.client.errors import NoRoute
from broker_trio.model.group import is_paused
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.errors import Failure

SLAVES_S_MAX: Final = 5.0
POLL_S: Final = 0.1


class PausePlan(NamedTuple):
    """What a pause would do, or a resumption if `paused` is false."""

    group: str
    paused: bool
    tree: dict[str, Any]  # the plan as JSON
    text: str
    was_paused: bool


class PauseResult(NamedTuple):
    """The state after the change, as JSON and as lines of text."""

    tree: dict[str, Any]
    lines: list[str]


async def plan_pause(
    cluster: Cluster, target: ClusterTarget, group: str, *, paused: bool
) -> PausePlan:
    """Count the members and messages that are affected. Changes nothing. Raises `Failure`."""
    if is_hidden(group):
        raise Failure(f"group {group} belongs to the brokers and their tools, and cannot be paused")
    configs = (await cluster.admin.groups.configs(group)).values()
    # A paused group has `consume_enable` off too. Off without a pause means that it is disabled.
    if any(not one.consume_enable and not is_paused(one) for one in configs):
        enable = shlex.join(["broker-trio", "group", "change", group, "--enable"])
        text = f"group {group} is disabled, so its consumers are refused"
        raise Failure(text, next_command(enable, target))
    lag = (await cluster.admin.offsets.lag(group)).messages
    online = await cluster.admin.connections.consumers(group)
    members = len(online.members) if online else 0
    state = f"members online: {members}, lag: {lag}"
    was_paused = any(map(is_paused, configs))
    if paused:
        text = (
            f"group {group} would get no messages until it is resumed ({state}); consumers finish "
            "those that they have fetched, and retention goes on deleting old ones"
        )
    elif was_paused:
        text = f"group {group} would get messages again ({state})"
    else:
        text = f"group {group} is not paused ({state})"
    tree = {"group": group, "members": members, "lag": lag}
    return PausePlan(group, paused, tree, text, was_paused)


async def apply_pause(cluster: Cluster, target: ClusterTarget, plan: PausePlan) -> PauseResult:
    """Pause or resume the group on every master. Raises `Failure` and `DoneInPart`."""
    groups = cluster.admin.groups
    replicas = await cluster.admin.brokers.replicas()
    asked = await (groups.pause if plan.paused else groups.resume)(plan.group)
    # Brokers that do not know the request fail a pause. A resumption ignores them.
    foreign = [name for name, problem in asked.problems.items() if is_foreign(problem)]
    if foreign and plan.paused:
        disable = shlex.join(["broker-trio", "group", "change", plan.group, "--disable"])
        raise Failure(
            f"Apache's brokers have no pause: {listed(foreign)}; paused on: "
            f"{listed(asked.answers)}. A disabled group gets errors instead of messages",
            next_command(disable, target),
        )
    # A broker that has only slaves was not asked. Count it as failed, so that `done` raises.
    for name in {one.broker_name for one in replicas} - asked.answers.keys():
        asked.problems.setdefault(name, NoRoute("", f"broker {name} has no master now"))
    for name in await cluster.admin.brokers.absent():
        asked.problems.setdefault(name, BrokerAbsent(name))
    for name in foreign:
        del asked.problems[name]  # there is no pause to end
    brokers = list(asked.done())
    slaves = [one for one in replicas if one.role == "slave" and one.broker_name in brokers]
    behind = await _wait_for_slaves(cluster, plan, slaves)
    if plan.paused:
        outcome = "paused"
    elif plan.was_paused:
        outcome = "resumed"
    else:
        outcome = "was not paused"
    lines = [f"{plan.group}: {outcome} on {listed(brokers)}"]
    if behind:
        lines.append(f"a failover would undo it, until these slaves have it: {listed(behind)}")
    tree = {**plan.tree, "paused": plan.paused, "brokers": brokers, "slaves_behind": behind}
    return PauseResult(tree, lines)


async def _wait_for_slaves(cluster: Cluster, plan: PausePlan, slaves: list[Replica]) -> list[str]:
    """Return the addresses of the slaves that did not confirm the new state in time."""

    async def agrees(slave: Replica) -> bool:
        config = await cluster.admin.groups.config_at(plan.group, slave.address)
        if config is None:  # it agrees if its master lacks the group too
            return slave.broker_name not in await cluster.admin.groups.configs(plan.group)
        return is_paused(config) == plan.paused

    behind = {slave.address: slave for slave in slaves}
    with anyio.move_on_after(SLAVES_S_MAX):
        while behind:
            await anyio.sleep(POLL_S)
            responses = (await ask_each(behind, agrees)).answers
            behind = {at: slave for at, slave in behind.items() if not responses.get(at)}
    return list(behind)
