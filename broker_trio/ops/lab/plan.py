"""Plans the test hosts that `broker-trio lab` boots: names, groups, addresses, disks and mounts.

`lab up` makes a `LabPlan` from its options, and machines.py saves and boots it. A host's `group` is
its Ansible inventory group, and a pair has two hosts. A host of `nodes` is in two groups:
it has a nameserver and a replica of broker-a. Addresses are given out like this:

    10.86.0.0/24, in a network namespace of the lab's own, with no way out
      .1    the controller: this machine, as the hosts see it
      .11   ns1          nameservers
      .12   ns2          …
      .14   broker-a0    brokers: the pair broker-a, its first master
      .15   broker-a1             … and its first slave
      .18   monitor1     monitors
      .19   spare1       booted without a role: to scale out onto, to restore onto

Every lab may use the same range, because no two labs share a namespace. A host's number is its
position in the plan, so that a host added later never moves another.
"""

import re
from collections.abc import Sequence
from typing import Final

import msgspec

from broker_trio.model.parse.sizes import read_size
from broker_trio.ops.errors import Failure
from broker_trio.ops.lab.base import SYSTEM

NETWORK: Final = "10.86.0."
CONTROLLER: Final = NETWORK + "1"
PREFIX_BITS: Final = 24
FIRST_HOST: Final = 11
HOSTS_MAX: Final = 64
NAME_BYTES_MAX: Final = 12  # the host's network link is called vb-NAME; links have 15 bytes
DISK_BYTES: Final = 2 << 30
DISK_BYTES_MIN: Final = 64 << 20
DATA_PATH: Final = "/var/lib/broker-trio"
DATA_BYTES: Final = 4 << 30
GROUPS: Final = ("nameservers", "brokers", "monitors", "spares")
NODES: Final = "nodes"  # no group of the inventory: its hosts are nameservers and brokers
NODES_MAX: Final = 3  # the replicas of one broker
LAB_NAME: Final = re.compile(r"[a-z][a-z0-9-]{0,29}")
HOST_NAME: Final = re.compile(r"[a-z][a-z0-9-]*[a-z0-9]|[a-z]")
PATH: Final = re.compile(r"(/[A-Za-z0-9._-]+)+")
DISK_BYTES_MAX: Final = 1 << 50
UNITS: Final = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30}


class LabError(Failure):
    """The lab cannot do what was asked."""


class Volume(msgspec.Struct, frozen=True):
    """A file system of its own, mounted at `path` in a host, of `size` bytes."""

    path: str
    size: int


class Mount(msgspec.Struct, frozen=True):
    """A file or directory `source` of this machine, mounted read-only at `path` in every host."""

    source: str
    path: str


class Host(msgspec.Struct, frozen=True):
    """One host. `pair` is empty and `broker_id` 0 for all but brokers; `disk` is in bytes."""

    name: str
    group: str
    number: int
    disk: int
    volumes: tuple[Volume, ...]
    pair: str = ""
    broker_id: int = 0
    mounts: tuple[Mount, ...] = ()
    system: str = SYSTEM

    @property
    def inventory_groups(self) -> tuple[str, ...]:
        return ("nameservers", "brokers") if self.group == NODES else (self.group,)

    @property
    def address(self) -> str:
        return f"{NETWORK}{FIRST_HOST + self.number}"

    @property
    def link(self) -> str:
        """The end of its cable at the lab's bridge."""
        return f"vb-{self.name}"


class LabPlan(msgspec.Struct, frozen=True):
    """All hosts of one lab, in the order of their numbers."""

    lab: str
    hosts: tuple[Host, ...]

    def host(self, name: str) -> Host:
        """The host of that name. Raises LabError with all names."""
        for host in self.hosts:
            if host.name == name:
                return host
        names = ", ".join(host.name for host in self.hosts)
        raise LabError(f"the lab {self.lab} has no host {name!r}: it has {names}")


class HostCounts(msgspec.Struct, frozen=True):
    """The number of hosts in each group. Each of the `pairs` is two hosts."""

    pairs: int = 0
    nameservers: int = 0
    monitors: int = 0
    spares: int = 0
    nodes: int = 0

    @property
    def hosts(self) -> int:
        return self.pairs * 2 + self.nameservers + self.monitors + self.spares + self.nodes


def counts_of(hosts: int) -> HostCounts:
    """The hosts of `-n HOSTS`: a small cluster first, then pairs; an odd host is a spare.

    8 hosts: three nameservers, two pairs, one monitor.
    """
    monitors = 1 if hosts >= 6 else 0
    nameservers = 3 if hosts >= 7 else min(hosts, 1)
    pairs, spares = divmod(hosts - monitors - nameservers, 2)
    return HostCounts(pairs, nameservers, monitors, spares)


def make_plan(
    lab: str,
    counts: HostCounts,
    *,
    disk: int = DISK_BYTES,
    volumes: Sequence[Volume] = (Volume(DATA_PATH, DATA_BYTES),),
    mounts: Sequence[Mount] = (),
    system: str = SYSTEM,
) -> LabPlan:
    """A lab of these hosts, all with the same system, disks and mounts. Raises LabError."""
    check_lab_name(lab)
    if not 1 <= counts.hosts <= HOSTS_MAX:
        raise LabError(f"a lab has 1 to {HOSTS_MAX} hosts, not {counts.hosts}")
    if counts.nodes > NODES_MAX:
        raise LabError(f"a lab has at most {NODES_MAX} nodes, not {counts.nodes}")
    check_sizes(disk, volumes)
    check_paths([*(volume.path for volume in volumes), *(mount.path for mount in mounts)])
    named = [(f"node{n + 1}", NODES, "broker-a", n) for n in range(counts.nodes)]
    named += [(f"ns{n}", "nameservers", "", 0) for n in range(1, counts.nameservers + 1)]
    first_pair = 1 if counts.nodes else 0
    for pair in map(pair_letter, range(first_pair, first_pair + counts.pairs)):
        named += [(f"broker-{pair}{n}", "brokers", f"broker-{pair}", n) for n in (0, 1)]
    named += [(f"monitor{n}", "monitors", "", 0) for n in range(1, counts.monitors + 1)]
    named += [(f"spare{n}", "spares", "", 0) for n in range(1, counts.spares + 1)]
    hosts = (
        Host(name, group, number, disk, tuple(volumes), pair, broker_id, tuple(mounts), system)
        for number, (name, group, pair, broker_id) in enumerate(named)
    )
    return LabPlan(lab, tuple(hosts))


def with_host(plan: LabPlan, name: str, group: str, system: str = "") -> tuple[LabPlan, Host]:
    """The plan with one more host, by default like the first one. Raises LabError."""
    check_host_name(name)
    if any(host.name == name for host in plan.hosts):
        raise LabError(f"the lab {plan.lab} has a host {name!r} already")
    if len(plan.hosts) >= HOSTS_MAX:
        raise LabError(f"a lab has at most {HOSTS_MAX} hosts, and {plan.lab} has them")
    if group not in GROUPS:
        raise LabError(f"no group {group!r}: there are {', '.join(GROUPS)}")
    like = plan.hosts[0]
    number = plan.hosts[-1].number + 1
    # A broker's name gives its pair and broker id: broker-c1 is number 1 of the pair broker-c.
    paired = re.fullmatch(r"(broker-[a-z])([0-9])", name) if group == "brokers" else None
    pair, broker_id = (paired[1], int(paired[2])) if paired else ("", 0)
    system = system or like.system
    host = Host(name, group, number, like.disk, like.volumes, pair, broker_id, like.mounts, system)
    return msgspec.structs.replace(plan, hosts=(*plan.hosts, host)), host


def with_system(plan: LabPlan, name: str, system: str) -> LabPlan:
    """The plan in which a host has another system. Raises LabError."""
    changed = msgspec.structs.replace(plan.host(name), system=system)
    hosts = tuple(changed if host.name == name else host for host in plan.hosts)
    return msgspec.structs.replace(plan, hosts=hosts)


def pair_letter(index: int) -> str:
    """a, b, … z: 26 pairs are 52 hosts."""
    if index >= 26:
        raise LabError(f"a lab has at most 26 pairs, not {index + 1}")
    return chr(ord("a") + index)


def check_lab_name(name: str) -> None:
    """Raise LabError unless the name is safe for a directory and a control group."""
    if not LAB_NAME.fullmatch(name):
        raise LabError(
            f"{name!r} is not a valid lab name: a-z, 0-9 and -, at most 30, a letter first"
        )


def check_host_name(name: str) -> None:
    """Raise LabError unless the name is valid, and short enough for a network link's name."""
    if not HOST_NAME.fullmatch(name) or len(name) > NAME_BYTES_MAX:
        raise LabError(
            f"{name!r} is not a valid host name: a-z, 0-9 and -, at most {NAME_BYTES_MAX} "
            "characters"
        )


def check_sizes(disk: int, volumes: Sequence[Volume]) -> None:
    """Raises LabError for a disk that is too small for a file system."""
    for what, size in (("the disk", disk), *((each.path, each.size) for each in volumes)):
        if size < DISK_BYTES_MIN:
            least = size_as_option(DISK_BYTES_MIN)
            raise LabError(f"{what} of a host needs at least {least}, not {size_as_option(size)}")


def check_paths(paths: Sequence[str]) -> None:
    """Raises LabError for two volumes or mounts at one path."""
    if len(set(paths)) < len(paths):
        raise LabError(f"two volumes or mounts at one path: {', '.join(paths)}")


def parse_volume(text: str) -> Volume:
    """Parse a volume such as `/srv/disk2=4G`. Raises LabError."""
    path, _, size = text.partition("=")
    if not PATH.fullmatch(path) or not size:
        raise LabError(f"{text!r} is not a volume: write PATH=SIZE, such as {DATA_PATH}=4G")
    try:
        return Volume(path, read_size(size))
    except ValueError as error:
        raise LabError(str(error)) from error


def parse_mount(text: str) -> Mount:
    """Parse a mount such as `/opt/jdk:/usr/lib/jvm/jdk`. Raises LabError."""
    source, _, path = text.partition(":")
    if not (PATH.fullmatch(source) and PATH.fullmatch(path)):
        raise LabError(f"{text!r} is not a mount: write SOURCE:PATH, such as /opt/jdk:/opt/jdk")
    return Mount(source, path)


def size_as_option(size: int) -> str:
    """A size as `2G`: in the largest unit that leaves no rest."""
    for unit in ("G", "M", "K"):
        if size and size % UNITS[unit] == 0:
            return f"{size // UNITS[unit]}{unit}"
    return str(size)
