"""Finds the nameservers and brokers that scale_out.yml adds, and writes its plan.

An operator adds hosts or brokers to the inventory of a running cluster, and runs that playbook. A
server is new if its host has no systemd unit for it yet.

This module also checks changes of the list of nameservers, for site.yml and replace_nameserver.yml
too. A pair's failover is recorded by a majority of the nameservers, so no change may allow a
majority that lacks those records.

It uses these facts, which preflight.yml has read of each host:

    units               by systemd unit of our nameserver and brokers, its state
    configured          by instance, the nameservers in its settings file
    late                the instances whose files have changed since they started
    nameserver_listen   the address in the settings file of the host's nameserver
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

from broker_trio.model.names import replica_of_instance
from broker_trio.model.pair import majority

from .instances import (
    NAMESERVER_UNIT,
    Groups,
    HostVars,
    all_instances,
    facts_of,
    nameserver_of,
    nameservers_of,
)
from .messages import playbook_command
from .placement import topic_retention_hours

NAMESERVERS_AT_ONCE = 1


class Added(TypedDict):
    """What the inventory has and the cluster has not yet.

    `nameservers` are the hosts of new nameservers, `instances` the new broker processes, `brokers`
    their broker names, and `hosts` the hosts of all new servers.
    """

    nameservers: list[str]
    instances: list[str]
    brokers: list[str]
    hosts: list[str]
    removed: list[str]
    """The addresses of nameservers that leave."""


def deployed_hosts(hostvars: HostVars, hosts: Sequence[str]) -> list[str]:
    """The hosts that have a unit of ours."""
    return [host for host in hosts if facts_of(hostvars, host).get("units")]


def unknown_nameservers(
    hostvars: HostVars, nameservers: Sequence[str], brokers: Sequence[str]
) -> dict[str, str]:
    """Hosts of nameservers that a running broker does not know, each with that broker's instance.

    A broker knows the nameservers in its settings file, unless that file has changed since the
    broker started. Then the nameserver must also show the broker (`scale_seen`, registered by
    scale_out.yml).
    """
    found: dict[str, str] = {}
    for host in nameservers:
        address = nameserver_of(hostvars[host])["address"]
        # `seen` has a row for each nameserver's address, whose `missing` lists the routes that only
        # other nameservers have.
        shown = [hostvars[each].get("scale_seen", {}).get("seen", {}) for each in nameservers]
        row: Mapping[str, Any] = next((each[address] for each in shown if address in each), {})
        for each in all_instances(hostvars, brokers):
            facts = facts_of(hostvars, each["host"])
            known = facts.get("configured", {}).get(each["instance"])
            if known is None or facts["units"].get(each["unit"]) != "active":
                continue
            # The file may name the nameserver although the process has not read it, if a run was
            # interrupted before the restart. The nameserver then lacks this broker's route.
            waits = each["instance"] in facts["late"] and row
            unseen = waits and any(each["address"] in text for text in row.get("missing", []))
            if address not in known or unseen:
                found.setdefault(host, each["instance"])
    return found


def removed_nameservers(
    hostvars: HostVars, nameservers: Sequence[str], brokers: Sequence[str]
) -> list[str]:
    """The addresses of nameservers that a broker's file has, and the inventory no longer."""
    known = set()
    for each in all_instances(hostvars, brokers):
        known.update(
            facts_of(hostvars, each["host"]).get("configured", {}).get(each["instance"], [])
        )
    return sorted(known.difference(nameservers_of(hostvars, nameservers)))


def find_moved_nameservers(hostvars: HostVars, groups: Groups) -> list[str]:
    """The host of the one nameserver that has kept its data at a new address, if there is one.

    Brokers know only the others until they restart, so those must be a majority.
    """
    nameservers = groups.get("nameservers", [])
    removed = removed_nameservers(hostvars, nameservers, groups.get("brokers", []))
    if len(removed) != 1 or len(nameservers) - 1 < majority(len(nameservers)):
        return []
    return [
        host
        for host in nameservers
        if facts_of(hostvars, host).get("nameserver_listen") == removed[0]
    ]


def nameserver_list_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """Why site.yml cannot apply the inventory's list of nameservers to the running brokers."""
    nameservers = groups.get("nameservers", [])
    brokers = groups.get("brokers", [])
    found = unknown_nameservers(hostvars, nameservers, brokers)
    removed = removed_nameservers(hostvars, nameservers, brokers)
    moved = find_moved_nameservers(hostvars, groups)
    if moved and set(found) <= set(moved):
        return []
    if removed and len(removed) + len(found) > 1:
        return [
            f"the inventory no longer has the nameserver {', '.join(removed)}: apply that with "
            + playbook_command("replace_nameserver")
            + ("; if most are lost, with recover_majority" if len(removed) > 1 else "")
        ]
    return [
        f"{host} is a nameserver that the running {replica_of_instance(instance)} does not know: "
        f"add it with {playbook_command('scale_out')}"
        for host, instance in sorted(found.items())
    ]


def scale_additions(
    hostvars: HostVars, nameservers: Sequence[str], brokers: Sequence[str]
) -> Added:
    """What the inventory has and the cluster has not yet.

    A nameserver that runs and that a broker does not know is there because an earlier run of
    scale_out.yml was cut short.
    """
    unknown = unknown_nameservers(hostvars, nameservers, brokers)
    new_nameservers = [
        host
        for host in nameservers
        if host in unknown or NAMESERVER_UNIT not in facts_of(hostvars, host).get("units", {})
    ]
    new = [
        each
        for each in all_instances(hostvars, brokers)
        if each["unit"] not in facts_of(hostvars, each["host"]).get("units", {})
    ]
    return {
        "nameservers": new_nameservers,
        "instances": [each["instance"] for each in new],
        "brokers": sorted({each["name"] for each in new}),
        "removed": removed_nameservers(hostvars, nameservers, brokers),
        "hosts": sorted({*new_nameservers, *(each["host"] for each in new)}),
    }


def nameserver_removal_problems(
    new: Added, nameservers: Sequence[str], seen: Mapping[str, Any]
) -> list[str]:
    """Say why nameservers cannot be removed. `seen` has their rows of `cluster nameservers`.

    Every majority of the old list must include a nameserver that stays, or a failover that it has
    recorded could be forgotten.
    """
    removed = new["removed"]
    staying = len(nameservers) - len(new["nameservers"])
    before = staying + len(removed)
    if len(removed) > before // 2:
        return [
            f"only {staying} of the {before} nameservers would stay, and they may lack the newest "
            "record of a pair: see 'Most hosts are lost' in docs/operating/recover.md"
        ]
    if removed and new["instances"]:
        replicas = ", ".join(map(replica_of_instance, new["instances"]))
        return [
            f"the brokers {replicas} are new too: first deploy them with "
            f"{playbook_command('site')}, while the group nameservers is as it was"
        ]
    if len(removed) + len(new["nameservers"]) == 1:
        return []
    return [
        f"the nameserver {address} still answers, so old and new could form two majorities: run "
        f"systemctl disable --now {NAMESERVER_UNIT} there, or change one nameserver in each run"
        for address in removed
        if "error" not in seen.get(address, {"error": ""})
    ]


def scale_problems(
    hostvars: HostVars,
    everybody: Sequence[str],
    run: Sequence[str],
    new: Added,
    has_pairs: bool,
    needs_new: bool = True,
) -> list[str]:
    """Say why nothing can be added now.

    `everybody` are the hosts of all servers, and `run` are the hosts of this run.
    replace_nameserver.yml passes a false `needs_new`, because it may have nothing to add.
    """
    there = deployed_hosts(hostvars, everybody)
    missing = sorted(set(everybody) - set(run))
    problems = []
    if missing:
        problems.append(
            f"--limit leaves out {', '.join(missing)}: every host must learn of the new ones"
        )
    if not there:
        problems.append(f"nothing runs yet: deploy a new cluster with {playbook_command('site')}")
    elif needs_new and not new["hosts"]:
        problems.append(
            "the inventory has nothing new: add hosts to it first; finish an interrupted "
            f"run with {playbook_command('site')}"
        )
    nameservers = new["nameservers"]
    if there and has_pairs and len(nameservers) > NAMESERVERS_AT_ONCE:
        problems.append(
            f"{len(nameservers)} nameservers at once ({', '.join(nameservers)}): add them one by "
            "one, because two new ones could form a majority that knows nothing of the pairs"
        )
    return problems


def scale_plan(hostvars: HostVars, everybody: Sequence[str], new: Added) -> str:
    """The plan: what is added, and how many hosts restart to know a new nameserver."""
    parts = [f"nameserver {host}" for host in new["nameservers"]]
    parts += [f"broker {name}" for name in new["brokers"]]
    changes = [f"add {', '.join(parts)}"] if parts else []
    changes += [f"remove nameserver {address}" for address in new["removed"]]
    if not changes:
        return "plan: the inventory has no other nameservers; finish an interrupted run, if any"
    restarts = "nothing is restarted"
    if new["nameservers"] or new["removed"]:
        there = len(deployed_hosts(hostvars, everybody))
        restarts = f"{there} hosts restarted one at a time to learn of the nameserver"
    return f"plan: {'; '.join(changes)}; {restarts}"


def scale_summary(
    topics: str,
    new: Mapping[str, Sequence[str]],
    declared: Sequence[Mapping[str, Any]] = (),
    reserved: Sequence[str] = (),
) -> list[str]:
    """Return what an operator has to know afterwards, such as topics that a new broker lacks.

    `topics` is the output of `topic list --long --json`, and `declared` are the inventory's topics.
    Two cases are intended, and so not reported. A topic with a retention of its own belongs only on
    the brokers that fit it, and a `reserved` broker takes only such topics.
    """
    lines = []
    if new["nameservers"]:
        lines.append(
            "clients keep the nameservers that they know; new clients, and those that use an "
            "address server, can use the new one too: give them the longer list"
        )
    if new["removed"]:
        lines.append(
            f"take {', '.join(new['removed'])} off the clients' lists, and do not start that "
            "nameserver again"
        )
    if new["brokers"]:
        try:
            rows = json.loads(topics)["topics"]
        except (ValueError, KeyError):
            rows = []
        placed = {topic["name"] for topic in declared if topic_retention_hours(topic)}
        rows = [row for row in rows if row["topic"] not in placed]
        # A row's `brokers` is the number of brokers with the topic. A topic is reported if another
        # one is on more brokers. If none is on more than one, all are reported.
        most = max((row["brokers"] for row in rows), default=0)
        fewer = sorted(row["topic"] for row in rows if row["brokers"] < most or most == 1)
        added = ", ".join(new["brokers"])
        lines.append(f"clients find {added} at their next route update, within 30 s")
        if fewer and not set(new["brokers"]) <= set(reserved):
            lines.append(
                f"not on every broker: {', '.join(fewer)}; broker-trio topic create NAME, or `topics`"
            )
    return lines
