"""Finds the pairs with automatic failover or a floating address, and their mistakes.

In the settings, `takeover` chooses automatic or manual failover, and `alone` says whether a master
without its slave runs degraded or refuses sends.

preflight.yml, which checks the inventory and the hosts before a playbook changes anything, reports
`floating_problems`, `floating_obstacles` and `survival_notes`. tasks/pause_pairs.yml calls
`pairs_to_pause` around planned work.
"""

from collections.abc import Mapping, Sequence
from importlib import resources
from typing import Any

from broker_trio.model.addresses import floating_problem
from broker_trio.ops.survival import ADVICE, survival

from .instances import THIRD_ID, Groups, HostVars, Instance, address_of, all_instances
from .servers import broker_tree

Pairs = dict[str, list[Instance]]


def pairs_of(hostvars: HostVars, groups: Groups) -> Pairs:
    """Return the two or three replicas of each pair, by broker name.

    A replica is a dict with its `host`, its `address` and its `instance` name (such as broker-a-1).
    Three keys come from its final settings, which include broker_settings: `settings` is the
    section `[replication]`, `is_auto` says whether failover is automatic, and `floating` is the
    floating address or "".
    """
    found: Pairs = {}
    for each in all_instances(hostvars, groups.get("brokers", [])):
        section = broker_tree(hostvars, groups, each["host"], each).get("replication")
        mine: Mapping[str, Any] = section if isinstance(section, Mapping) else {}
        more = {
            "is_auto": str(mine.get("takeover")).lower() == "auto",
            "floating": str(mine.get("floating_address", "")),
            "settings": mine,
        }
        found.setdefault(each["name"], []).append(each | more)
    return {name: replicas for name, replicas in found.items() if len(replicas) > 1}


def can_learner_step_in(replicas: Sequence[Instance]) -> bool:
    """Whether a pair has a learner that takes the place of a replica that fails or stops."""
    return len(replicas) > 2 and all(
        each["is_auto"] and each["settings"]["mode"] == "sync" for each in replicas
    )


def list_possible_members(replicas: Sequence[Instance]) -> list[Instance]:
    """The replicas that can be in sync: all but a learner that cannot step in."""
    if len(replicas) == 2 or can_learner_step_in(replicas):
        return list(replicas)
    return [each for each in replicas if each["id"] != THIRD_ID]


def learner_warnings(hostvars: HostVars, groups: Groups) -> list[str]:
    """Warn of each third replica that the pair's settings keep from stepping in."""
    return [
        f"{each['replica']} on {each['host']} copies the log, but never replaces a lost replica: "
        "that needs broker_mode: sync and broker_takeover: auto on all three hosts"
        for replicas in pairs_of(hostvars, groups).values()
        for each in replicas
        if each not in list_possible_members(replicas)
    ]


def pairs_to_pause(
    hostvars: HostVars, groups: Groups, host: str, worked_on: Sequence[str], only: str = ""
) -> dict[str, list[str]]:
    """Return the replicas' addresses of this host's pairs whose automatic failover must be paused.

    A pair is paused only if all of its hosts are in `worked_on`, the hosts of the run. Otherwise
    the replica outside the run should be able to take over. `only` selects one pair by its name.
    """
    return {
        name: [each["address"] for each in replicas]
        for name, replicas in pairs_of(hostvars, groups).items()
        if only in ("", name)
        and any(each["host"] == host for each in replicas)
        and all(each["is_auto"] and each["host"] in worked_on for each in replicas)
    }


def floating_addresses(hostvars: HostVars, groups: Groups, host: str) -> dict[str, list[str]]:
    """Return [floating address, *the peers' host addresses] for each of a host's replicas with one.

    An invalid address is left out.
    """
    found = {}
    for replicas in pairs_of(hostvars, groups).values():
        for mine in (each for each in replicas if each["host"] == host):
            peers = [each for each in replicas if each is not mine]
            address = mine["floating"]
            if not any(floating_problem(address, mine["address"], one["address"]) for one in peers):
                hosts = [address_of(hostvars[one["host"]]) for one in peers]
                found[mine["instance"]] = [address, *hosts]
    return found


def package_file_text(path: str) -> str:
    """Return a source file of broker_trio, to be run on a host that lacks the package."""
    return resources.files("broker_trio").joinpath(path).read_text()


def floating_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """The mistakes in broker_address that the inventory shows by itself."""
    pairs = pairs_of(hostvars, groups)
    users = dict[str, str]()
    problems = [
        f"broker_address of {each['name']}: {each['floating']} needs a pair; delete the line"
        for each in all_instances(hostvars, groups.get("brokers", []))
        if each["floating"] and each["name"] not in pairs
    ]
    for name, (first, *others) in pairs.items():
        wanted = first["floating"]
        problem = None
        if any(each["floating"] != wanted for each in others):
            has = (f"{each['floating'] or 'none'} on {each['host']}" for each in (first, *others))
            problem = f"{', '.join(has)}; write the same for {'all' if others[1:] else 'both'}"
        elif wanted and users.setdefault(wanted, name) != name:
            problem = f"{wanted} is already used by {users[wanted]}; give each pair its own"
        elif wanted:
            found = (floating_problem(wanted, first["address"], each["address"]) for each in others)
            problem = next(filter(None, found), None)
        problems += [f"broker_address of {name}: {problem}"] if problem else []
    return problems


def floating_obstacles(hostvars: HostVars, hosts: Sequence[str]) -> list[str]:
    """Say why hosts could not take their floating addresses.

    preflight.yml has run a probe for each address, and registered the results as `floating_probed`.
    A probe prints the obstacle, such as that the address is in use, or else nothing.
    """
    problems = []
    for host in hosts:
        for probe in hostvars[host].get("floating_probed", {}).get("results", []):
            if probe.get("rc"):
                why = (probe.get("stderr") or probe["msg"]).splitlines()[-1]
                problems.append(f"{host}: broker_address cannot be checked: {why}")
            elif probe.get("stdout"):
                problems.append(f"{host}: broker_address: {probe['stdout']}")
    return problems


def survival_notes(hostvars: HostVars, groups: Groups) -> list[str]:
    """Say which faults each pair with automatic failover survives without an operator.

    A pair in which only one replica is automatic gets a note that its failover is manual.
    """
    nameservers = [address_of(hostvars[host]) for host in groups["nameservers"]]
    notes = []
    for name, replicas in pairs_of(hostvars, groups).items():
        members = list_possible_members(replicas)
        manual = [each["host"] for each in members if not each["is_auto"]]
        if len(manual) == 1:
            notes.append(f"{name} is a manual pair: set broker_takeover: auto for {manual[0]} too")
        elif not manual:
            found = survival([address_of(hostvars[each["host"]]) for each in members], nameservers)
            notes.append(f"{name}: {found.text}" + (f". Next: {ADVICE}" if found.does_not else ""))
            limits = dict.fromkeys(_limit_of(each["settings"], len(members)) for each in members)
            notes += [f"{name}: but {text}" for text in limits if text]
    return notes


def _limit_of(settings: Mapping[str, Any], replicas: int) -> str:
    """Say which fault a replica's settings leave to an operator, or return ""."""
    if settings["mode"] == "async":
        if str(settings.get("takeover_lag_max_messages", -1)) != "-1":
            return ""
        return (
            "it never fails over automatically: async needs replication.takeover_lag_max_messages"
        )
    if settings.get("alone") == "refuse":
        missing = "a replica is" if replicas == 2 else "two replicas are"
        return f"it refuses sends while {missing} missing (broker_alone: refuse)"
    return ""
