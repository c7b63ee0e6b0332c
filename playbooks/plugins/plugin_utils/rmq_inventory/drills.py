"""Computes on which hosts, and with which arguments, each step of a drill injects its fault.

An operator starts a drill with a playbook of playbooks/drills/, whose tasks call these filters.
Most drills hit one pair.

A drill is a list of steps, such as `{"do": "kill", "whom": "master", "seconds": 0}`. `do` is the
action. `whom` is the master, the slave, the learner, a proxy, or the `last`, the `others` (all but
the first) or `all` of the nameservers. `drill_steps` resolves `whom` to *targets*, the
servers that are hit.

The script playbooks/drills/files/fault.sh injects the fault on a target's host.
broker_trio/ops/drill/ defines the conductor and the ledger.
"""

import base64
from collections.abc import Mapping, Sequence
from typing import Any

from broker_trio.model.addresses import BALANCER_OFFSET, HA_OFFSET, VIP_OFFSET
from broker_trio.ops.drill.catalogue import BREAKS, CUT_OFF, find
from broker_trio.ops.drill.conductor.archive import pack_conductor

from .instances import (
    NAMESERVER_UNIT,
    Groups,
    HostVars,
    address_of,
    all_instances,
    nameserver_of,
    proxy_hosts,
)
from .security.modes import pair_key_path
from .stateless import stateless_service

Step = dict[str, Any]
# A server that is hit: its `host`, its name for people (`who`), its systemd `unit`, its `data`
# directory and its `instance` name. A broker also has its `port`, and in `other` the address of the
# other one in sync. `drill_steps` adds `words`, the arguments of fault.sh.
Target = dict[str, Any]
Run = Mapping[str, Any]
"""The drill's run.json: the broker name (`pair`), its `master` and `slave` (such as broker-a/1),
the addresses of the `proxies` that the drill sends through, and the `steps`."""

FAULTS = (BREAKS - {"flood"}) | {"start"}
"""The actions that fault.sh carries out: `start`, and every fault (`BREAKS`) except a flood of
sends. The conductor takes the other steps by itself."""


def targets_of(whom: str, run: Run, hostvars: HostVars, groups: Groups) -> list[Target]:
    """The nameservers, the proxy or the member of the drilled pair that a step is done to."""
    if whom == "proxy":
        who = run["proxies"][-1]
        for host in proxy_hosts(groups):
            if (proxy := stateless_service(hostvars[host], "proxy"))["address"] == who:
                return [
                    {
                        "host": host,
                        "who": who,
                        "unit": proxy["unit"],
                        "data": "",
                        "instance": "",
                        "other": "",
                    }
                ]
        raise ValueError(
            f"the proxy at {who} is not in the inventory: add its host to the group proxies"
        )
    names = groups["nameservers"]
    chosen = {"last": names[-1:], "others": names[1:], "all": names}
    if whom in chosen:
        return [
            {
                "host": host,
                "who": nameserver_of(hostvars[host])["address"],
                "unit": NAMESERVER_UNIT,
                "data": nameserver_of(hostvars[host])["data"],
                "instance": "nameserver",
                "other": "",
            }
            for host in chosen[whom]
        ]
    pair = [
        each for each in all_instances(hostvars, groups["brokers"]) if each["name"] == run["pair"]
    ]
    members = [each for each in pair if each["replica"] in (run.get("master"), run.get("slave"))]
    return [
        {
            **{key: each[key] for key in ("host", "unit", "data", "instance", "port")},
            "who": each["replica"],
            "other": next((other["address"] for other in members if other is not each), ""),
        }
        for each in pair
        if each["replica"] == run.get(whom)
    ]


def arguments_of(fault: str, target: Target, hostvars: HostVars, groups: Groups) -> list[str]:
    """Return the arguments with which fault.sh injects a fault into a target.

    The less obvious faults are:

        block     drop the requests at the client ports, except from the other replica's host
        shut      close the client ports and the replication port to everyone
        isolate   drop all of the host's packets, except those of ssh
        cut       drop the packets from and to the other replica's host
        mute      drop the packets to the nameservers' ports
        fill      fill the disk
        hang      freeze the file system
        forget    restart the server with an empty data directory
        key       restart the replica with a wrong key, so that its peer refuses it
    """
    root = hostvars[target["host"]].get("runtime_root", "/opt/broker-trio")
    other_host = target["other"].rpartition(":")[0].strip("[]")
    if fault == "block":
        ports = [target["port"] + offset for offset in (VIP_OFFSET, 0, BALANCER_OFFSET)]
        return [fault, other_host, ",".join(map(str, ports))]
    if fault == "shut":
        ports = [target["port"] + offset for offset in (VIP_OFFSET, 0, HA_OFFSET, BALANCER_OFFSET)]
        return [fault, ",".join(map(str, ports))]
    if fault == "mute":
        addresses = [nameserver_of(hostvars[host])["address"] for host in groups["nameservers"]]
        return [fault, ",".join(sorted({one.rpartition(":")[2] for one in addresses}))]
    more = {
        "isolate": [str(hostvars[target["host"]].get("ansible_port") or 22)],
        "cut": [other_host],
        "readonly": [target["unit"], target["data"]],
        "fill": [target["data"]],
        "corrupt": [f"{root}/current/bin/python", target["data"]],
        "slow": [target["unit"], target["data"]],
        "hang": [target["unit"], target["data"]],
        "forget": [target["unit"], target["data"]],
        "key": [target["unit"], pair_key_path(hostvars[target["host"]], target["instance"])],
        "poweroff": [],
    }
    return [fault, *more.get(fault, [target["unit"]])]


def hidden(targets: Sequence[Target], groups: Groups) -> list[Target]:
    """Pad the targets to all servers' hosts, so that the output hides which one is hit.

    On the other hosts, fault.sh does `nothing`.
    """
    hit = {target["host"]: target for target in targets}
    names = sorted({*groups["nameservers"], *groups["brokers"]})
    return [hit.get(name, {"host": name, "words": ["nothing"]}) for name in names]


def drill_steps(run: Run, hostvars: HostVars, groups: Groups, human: bool = False) -> list[Step]:
    """Return each step with its `targets`: the hosts on which fault.sh runs, and its arguments.

    The steps in `run` are adapted to the pair's manual or automatic failover. With `human`, a
    person practises the diagnosis, so the play's output must not show which host is hit.
    """
    found = []
    for step in run["steps"]:
        do = step["do"]
        targets = targets_of(step["whom"], run, hostvars, groups) if do in FAULTS else []
        targets = [{**each, "words": arguments_of(do, each, hostvars, groups)} for each in targets]
        if human and targets:
            targets = hidden(targets, groups)
        found.append({**step, "targets": targets})
    return found


def drill_conductor_archive(steps: Sequence[Step]) -> str:
    """The conductor of these steps, as a zip application in base64."""
    plain = [{key: step[key] for key in ("do", "whom", "seconds")} for step in steps]
    return base64.b64encode(pack_conductor(plain)).decode()


def drill_ledger_host(drill: str, pair: str, hostvars: HostVars, groups: Groups) -> str:
    """Choose the host on which the ledger runs: by default that of the first nameserver.

    If the drill has a fault that would also cut off a client on the same host (`CUT_OFF`), a host
    without the pair's replicas is preferred. The choice stays the same for a drill and a pair, so
    that their results are one series of metrics.
    """
    first = groups["nameservers"][0]
    found = find(drill)
    if found is None or not any(step.do in CUT_OFF for step in found.steps):
        return first
    instances = all_instances(hostvars, groups["brokers"])
    names = [each["name"] for each in instances]
    pairs = {pair} if pair else {name for name in names if names.count(name) > 1}
    hit = {address_of(hostvars[each["host"]]) for each in instances if each["name"] in pairs}
    hosts = (*groups["nameservers"], *groups["brokers"])
    return next((host for host in hosts if address_of(hostvars[host]) not in hit), first)


def drill_hosts(steps: Sequence[Step]) -> list[str]:
    """The hosts that any step is done to, each once."""
    return list(dict.fromkeys(target["host"] for step in steps for target in step["targets"]))


def drill_hosts_with_fault(steps: Sequence[Step], do: str) -> list[str]:
    """The hosts that one kind of fault is done to, as `poweroff`."""
    return [target["host"] for step in steps if step["do"] == do for target in step["targets"]]
