"""Plans how rejoin.yml brings a replica back into its pair.

An operator runs that playbook after a failover, or after a replica has lost its store.
`rejoin_plan` reads the output of `broker-trio pair status --json`, and the stores that were found
on the hosts. Its plan has these keys:

    problem    why nothing may be done now, or ""
    degrade    the master, if it must be degraded first, or ""
    text       what is going to happen, for the operator
    responded  the replicas that gave a status

A replica that returns with an empty store never replaces its old store automatically, while the
pair counts that one as in sync. The old store may only be unmounted, and may be the only one with
some acknowledged messages. So the operator names the replica to *rebuild*, such as broker-a/2. The
master is then degraded, which stops the old store from counting as in sync, before the empty one
starts to copy.
"""

from collections.abc import Sequence
from typing import Any

from broker_trio.client.admin.pairs.stores import find_complete_copy, find_replaced
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView, kept_of, label

from .instances import HostVars, Instance
from .pairs import view_of


def without_store(members: Sequence[Instance], hostvars: HostVars, rebuild: str) -> list[str]:
    """Return the replicas whose host was read and has no store in their directory.

    `rejoin_host` is the result of the module rmq_host. Its fact `stores` lists the directories with
    a commit log, and `stores_begun` those with any part of a store. A store gets its commit log
    only with its first message. So one without a log counts as lost only if the operator has named
    it in `rebuild`.
    """
    empty = []
    for each in members:
        host = hostvars[each["host"]].get("rejoin_host")
        fact = "stores" if each["replica"] == rebuild else "stores_begun"
        if host and each["data"] not in host["facts"][fact]:
            empty.append(each["replica"])
    return empty


def against_rebuild(view: PairView, rebuild: str, names: list[str]) -> str:
    """Why the replica `rebuild` may not be rebuilt now; empty if it may."""
    source = find_complete_copy(view)
    if rebuild not in names:
        return f"{rebuild} is not one of {', '.join(map(view.locate, names))}"
    if source is None:
        return (
            f"{view.locate(rebuild)} cannot be rebuilt while the pair has no master with a "
            f"complete copy: {verdict(view).instruction.text}"
        )
    if label(source) == rebuild:
        return (
            f"{view.locate(rebuild)} is the master, the source of a rebuild: run the playbook "
            "switchover first"
        )
    return ""


def rejoin_plan(
    text: str, pair: str, members: Sequence[Instance], hostvars: HostVars, rebuild: str = ""
) -> dict[str, Any]:
    """Return the plan for a pair whose status is `text`.

    `members` are the pair's brokers in the inventory, each with its `replica` name, its `host` and
    its `data` directory.
    """
    view = view_of(text, pair, members)
    data = {each["replica"]: each["data"] for each in members}
    back = f"wait until the slave of {pair} is in sync"
    plan = {
        "problem": against_rebuild(view, rebuild, list(data)) if rebuild else "",
        "degrade": "",
        "responded": sorted(map(label, view.replicas.values())),
        "text": f"start stopped replicas, {back}",
    }
    source = find_complete_copy(view)
    if plan["problem"] or source is None:
        return plan
    others = [name for name in data if name != label(source)]
    replaced = find_replaced(view, source, others, without_store(members, hostvars, rebuild))
    if not replaced:
        return plan
    # The master's established record has the two stores that are in sync. The one that is
    # not its own is the old store.
    lost = view.name_store(kept_of(source).established.other(kept_of(source).store_id))
    if rebuild not in replaced:
        problem = (
            f"{view.locate(replaced[0])} has an empty or new store, and the in-sync replica is "
            f"{lost}: mount the volume of {data[replaced[0]]}, or, if it is lost for good, "
            f"-e rebuild={replaced[0]}"
        )
        return {**plan, "problem": problem}
    text = (
        f"run {view.describe(source)} degraded without {lost}, copy everything from it to "
        f"{view.locate(rebuild)}, {back}"
    )
    return {**plan, "degrade": label(source), "text": text}
