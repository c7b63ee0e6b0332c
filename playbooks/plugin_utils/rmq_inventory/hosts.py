"""Finds what is wrong with a host by its facts: Python, clock, ports, disks and names.

rmq_host on each host ──▶ facts ──▶ problems_of ──▶ preflight refuses
"""

from collections.abc import Iterable, Sequence

from rmq_inventory.firewall import (
    cut_off,
    entries_of,
    is_outside,
    network_of,
    own_address,
    peers_of,
    unknown_names,
)
from rmq_inventory.instances import Facts, Groups, HostVars, address_of, instances_of
from rmq_inventory.messages import per_mistake
from rmq_inventory.stateless import port_problems
from rmq_inventory.variables import Variables, option

CLOCK_SKEW_S = 0.5
PYTHON_MIN, SYSTEMD_MIN = (3, 11), 247
FREE_RATIO_MIN = 0.10


def volume_problems(facts: Facts, variables: Variables, groups: Sequence[str]) -> list[str]:
    """Stores on the root disk, and volumes that are almost full."""
    problems = []
    stores = [each["data"] for each in instances_of(variables)] if "brokers" in groups else []
    for path, volume in sorted(facts["volumes"].items()):
        may_fill = option(variables, "broker_on_root_disk")
        if path in stores and volume["is_root"] and not may_fill:
            problems.append(
                f"{path} would fill the root disk: mount a volume there, or set "
                "broker_on_root_disk: true"
            )
        if volume["free"] < FREE_RATIO_MIN * volume["total"]:
            free = 100.0 * volume["free"] / max(1, volume["total"])
            problems.append(f"{path} has {free:.0f} % free, needs 10 %")
    return problems


def clock_problems(facts: Facts, seen_at: float) -> list[str]:
    """A clock that is certainly wrong, given the time that the question and its answer took."""
    if not facts["asked_at"]:
        return []
    at_least, at_most = facts["clock"] - seen_at, facts["clock"] - facts["asked_at"]
    off = at_least if at_least > 0 else min(at_most, 0.0)
    if abs(off) <= CLOCK_SKEW_S:
        return []
    return [f"the clock is {off:+.1f} s off the controller's: timedatectl set-ntp true"]


def host_problems(
    facts: Facts, variables: Variables, groups: Sequence[str], bundle: Facts, seen_at: float
) -> list[str]:
    """What is wrong with a host by itself; `seen_at` is the controller's time now."""
    problems = []
    python = tuple(int(part) for part in facts["python"].split("."))
    if python < PYTHON_MIN:
        problems.append(f"python3 is {facts['python']}, needs 3.11 or newer")
    elif bundle.get("python") and bundle["python"] != facts["python"]:
        problems.append(
            f"python3 is {facts['python']}, the bundle is for {bundle['python']}: "
            f"broker-trio bundle .bundles --python {facts['python']}"
        )
    if facts["systemd"] < SYSTEMD_MIN:
        problems.append(f"systemd is {facts['systemd']}, needs {SYSTEMD_MIN} or newer")
    problems += clock_problems(facts, seen_at)
    problems += port_problems(
        facts, variables, groups, bundle.get("release") or facts.get("release", "")
    )
    if not facts["has_address"]:
        problems.append(
            f"{address_of(variables)} is not an address of this host; write one that it has, such "
            f"as cluster_address: {own_address(facts.get('peers', {}))}"
        )
    if option(variables, "base_firewall") and not facts["has_nft"]:
        problems.append("nft is missing: install nftables, or set base_firewall: false")
    return problems + volume_problems(facts, variables, groups)


def network_problems(hostvars: HostVars, groups: Groups, host: str) -> list[str]:
    """Names and firewalls by which a host and the others would not reach each other."""
    peers, name = peers_of(hostvars, groups, host), address_of(hostvars[host])
    own = peers.get(name, {}).get("addresses", [])
    problems = []
    elsewhere = any(is_outside(each) for route in peers.values() for each in route["addresses"])
    if own and elsewhere and network_of(name) is None and not any(map(is_outside, own)):
        problems.append(
            f"{entries_of(hostvars, groups, host)[name]}: {name!r} is {own[0]} on that host itself "
            "(/etc/hosts), where no other host reaches it; "
            f"write cluster_address: {own_address(peers)}"
        )
    if option(hostvars[host], "base_firewall"):
        problems += unknown_names(hostvars, groups, host)
    return problems + list(cut_off(hostvars, groups, host))


def problems_read(hostvars: HostVars, groups: Groups, host: str, bundle: Facts) -> list[str]:
    """What is wrong with a host by its `host_now`, or why `rmq_host` could not read it."""
    variables = hostvars[host]
    read, seen_at = variables["host_now"], variables["host_seen_at"]
    if "facts" in read:
        mine = [name for name in groups if host in groups[name]]
        problems = host_problems(read["facts"], variables, mine, bundle, seen_at)
        return problems + network_problems(hostvars, groups, host)
    told = " ".join(str(read.get("msg", "no answer")).split()).rstrip(".")
    python = ".".join(map(str, PYTHON_MIN))
    return [
        f"cannot gather facts: {told}; needs ssh, a user that may become root, python3 {python} "
        "or newer"
    ]


def problems_of(
    hostvars: HostVars, groups: Groups, hosts: Iterable[str], bundle: Facts
) -> list[str]:
    """What is wrong with any of these hosts, each mistake once."""
    found = [
        (host, text) for host in hosts for text in problems_read(hostvars, groups, host, bundle)
    ]
    return per_mistake(found, groups)
