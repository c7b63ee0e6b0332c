"""Checks the variables of pairs' load balancers, and computes the firewall's rule for them.

A pair may have a TCP load balancer (`broker_balancer`) that leads clients to its current master.
The alternative is a floating IP address (`broker_address`). `broker_balancer_sources` are the
addresses from which the balancer connects. With *direct return*, packets arrive with the balancer's
address as their destination, as on Google Cloud.

In an instance's dict, `balancer` is the balancer's HOST:PORT, and `floating` the floating address.
Both are "" if unset.

preflight.yml reports `balancer_problems` before a playbook changes any host. The role `base` writes
`balancer_rule` into the host's firewall.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from broker_trio.model.addresses import BALANCER_OFFSET, port_of
from broker_trio.model.parse.addresses import read_address
from broker_trio.model.settings.balancer import direct_return_problems, source_problems

from .instances import Groups, HostVars, Instance, all_instances, instances_of
from .messages import per_mistake
from .variables import Variables, option


def balancer_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """The mistakes in broker_balancer and the variables that go with it."""
    instances = all_instances(hostvars, groups.get("brokers", []))
    problems = []
    for name in dict.fromkeys(each["name"] for each in instances if each["balancer"]):
        problem = _address_problem(name, instances)
        if problem:
            problems.append(f"broker_balancer of {name}: {problem}")
    mistakes = list(_source_mistakes(hostvars, instances))
    if not problems:
        mistakes += _direct_return_mistakes(hostvars, instances)
    return problems + per_mistake(mistakes, groups)


def _address_problem(name: str, instances: Sequence[Instance]) -> str:
    """Say what is wrong with the balancer's address of the broker `name`, or return ""."""
    replicas = [each for each in instances if each["name"] == name]
    address = replicas[0]["balancer"]
    if len(replicas) == 1:
        return f"{address} needs a pair; delete the line"
    if any(each["balancer"] != address for each in replicas):
        found = ", ".join(f"{each['balancer'] or 'none'} on {each['host']}" for each in replicas)
        return f"{found}; write the same HOST:PORT for both"
    try:
        read_address(address, replicas[0]["port"])
    except ValueError as error:
        return str(error)
    if any(each["floating"] for each in replicas):
        return f"{address} and broker_address exclude each other; delete one of them"
    if any(each["address"] == address for each in instances):
        return f"{address} is a broker's own address; write that of the load balancer"
    first_user = next(each["name"] for each in instances if each["balancer"] == address)
    if first_user != name:
        return f"{address} is already used by {first_user}; give each pair its own HOST:PORT"
    return ""


def _direct_return_mistakes(
    hostvars: HostVars, instances: Sequence[Instance]
) -> Iterator[tuple[str, str]]:
    for each in instances:
        variables = hostvars[each["host"]]
        if each["balancer"] and option(variables, "broker_balancer_direct_return"):
            has_header = option(variables, "broker_balancer_proxy_protocol")
            for problem in direct_return_problems(
                each["balancer"], each["port"], proxy_protocol=has_header
            ):
                yield each["host"], f"broker_balancer_direct_return: {problem}"


def _source_mistakes(
    hostvars: HostVars, instances: Sequence[Instance]
) -> Iterator[tuple[str, str]]:
    for host in dict.fromkeys(each["host"] for each in instances if each["balancer"]):
        for problem in source_problems(option(hostvars[host], "broker_balancer_sources")):
            yield host, f"broker_balancer_sources: {problem}"


def balancer_rule(variables: Variables, groups: Sequence[str]) -> dict[str, Any]:
    """Return the `ports` that a host opens to its load balancers, and their `allowed` sources.

    Each broker has two such ports: its HTTP port, and the port for the balancer's connections.
    `groups` are the names of the host's groups.
    """
    instances = instances_of(variables) if "brokers" in groups else []
    ports = []
    for each in instances:
        if each["balancer"]:
            ports += [int(port_of(each["http"])), each["port"] + BALANCER_OFFSET]
    sources = sorted(set(option(variables, "broker_balancer_sources"))) if ports else []
    allowed = {
        "v4": [source for source in sources if ":" not in source],
        "v6": [source for source in sources if ":" in source],
    }
    return {"ports": ports, "allowed": allowed}
