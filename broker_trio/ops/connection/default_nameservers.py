"""Finds the nameservers of a command without -n: those of this host's own servers.

    -n …  ─▶  BROKER_TRIO_NAMESERVER  ─▶  /etc/broker-trio/*.toml  ─▶  127.0.0.1:9876
                                             broker-a-1.toml   nameservers = […]
                                             nameserver.toml   listen, witness.others

The first source that names any is used, so on a deployed host `broker-trio cluster list` shows the
cluster that the host belongs to. The nameservers of a profile (a user's saved connection settings)
come before the host's. A file that cannot be read is skipped, and is mentioned in the error only if
the next source fails too.
"""

import os
from pathlib import Path
from typing import Any, Final, NamedTuple

from broker_trio.client.access.profiles import DEFAULT, read_profile
from broker_trio.model.addresses import NAMESERVER_PORT, is_loopback
from broker_trio.model.parse.addresses import read_addresses, read_cluster_url
from broker_trio.model.parse.text_files import read_text
from broker_trio.model.parse.toml import read_toml

ENVIRONMENT: Final = "BROKER_TRIO_NAMESERVER"
DEFAULT_NAMESERVER: Final = f"127.0.0.1:{NAMESERVER_PORT}"
DIRECTORY: Final = Path("/etc/broker-trio")
NAMESERVER_FILE: Final = "nameserver.toml"
ANY_ADDRESS: Final = {"0.0.0.0": "127.0.0.1", "[::]": "[::1]"}  # noqa: S104 - compared, not bound


class HostNameservers(NamedTuple):
    """The nameservers that this host's files name, those files, and why others are unreadable."""

    addresses: tuple[str, ...]
    files: tuple[str, ...]
    problem: str


def unasked_nameservers() -> tuple[str, ...]:
    """The nameservers of a command without `-n`; none where the variable names no addresses."""
    named = os.environ.get(ENVIRONMENT)
    try:
        return read_cluster_url(named, NAMESERVER_PORT)[0] if named else _read_profile_or_host()
    except ValueError:
        return ()


def _read_profile_or_host() -> tuple[str, ...]:
    name = os.environ.get("BROKER_TRIO_PROFILE") or DEFAULT
    return read_profile(name, required=False)[0] or default_nameservers()


def default_nameservers() -> tuple[str, ...]:
    """Return the nameservers in this host's files, or else that of `broker-trio up`."""
    return read_host_nameservers(DIRECTORY).addresses or (DEFAULT_NAMESERVER,)


def read_host_nameservers(directory: Path) -> HostNameservers:
    """Read the file of every server. Never raises: errors are in `problem`."""
    try:
        paths = server_files(directory)
    except OSError as error:
        return HostNameservers((), (), f"{directory}: {error.strerror}")
    found: dict[str, None] = {}  # in order, each once
    files = []
    problems = []
    for path in paths:
        addresses = read(path)
        if isinstance(addresses, str):
            problems.append(addresses)
        elif addresses:
            found |= dict.fromkeys(addresses)
            files.append(str(path))
    return HostNameservers(tuple(found), tuple(files), "; ".join(problems))


def server_files(directory: Path) -> list[Path]:
    """The files of all servers, none where nothing is installed. Raises `OSError`."""
    try:
        return sorted(path for path in directory.iterdir() if path.suffix == ".toml")
    except FileNotFoundError:
        return []


def tree_of(path: Path) -> dict[str, Any] | str:
    """One file's settings, or the reason why it cannot be read."""
    try:
        return read_toml(read_text(path))
    except OSError as error:
        return f"{path}: {error.strerror}"
    except ValueError as error:
        return f"{path}: invalid TOML: {error}"


def read(path: Path) -> tuple[str, ...] | str:
    """The nameservers in one file, or the reason why there are none."""
    tree = tree_of(path)
    if isinstance(tree, str):
        return tree
    named = of_nameserver(tree) if path.name == NAMESERVER_FILE else tree.get("nameservers", [])
    try:
        return read_addresses(named if isinstance(named, str) else map(str, named), NAMESERVER_PORT)
    except (TypeError, ValueError) as error:
        return f"{path}: nameservers is not a list of host:port: {error}"


def of_nameserver(tree: dict[str, Any]) -> Any:
    """The addresses of a nameserver and of its peers, from its file."""
    witness = tree.get("witness", {})
    others = witness.get("others", []) if isinstance(witness, dict) else []
    return [
        reachable(str(tree.get("listen", DEFAULT_NAMESERVER))),
        *(others if isinstance(others, list) else []),
    ]


def reachable(address: str) -> str:
    """The address, with a loopback host where the server listens on all addresses."""
    host, _, port = address.rpartition(":")
    return f"{ANY_ADDRESS.get(host, host)}:{port}"


def why_these(nameservers: tuple[str, ...]) -> tuple[str, str]:
    """Return where the addresses come from, and the first thing to do if none responds.

    - They are those of this host's files: name the files, and advise checking the nameservers.
    - They are the default, and this host's files are unreadable: say so, and how to read them.
    - Otherwise the source is "". For loopback addresses on a host whose files name no nameservers,
      the advice is to start a local cluster.
    """
    here = read_host_nameservers(DIRECTORY)
    read_there = "on their hosts: systemctl status broker-trio-nameserver"
    if here.addresses and nameservers == here.addresses:
        return f"{', '.join(here.files)} of this host names {'; '.join(nameservers)}", read_there
    if here.problem and nameservers == (DEFAULT_NAMESERVER,):
        fix = "fix the file" if os.geteuid() == 0 else "run the same command as root"
        return f"cannot read this host's nameservers: {here.problem}", fix
    are_here = all(is_loopback(each) for each in nameservers)
    return "", "broker-trio up" if are_here and not here.addresses else read_there
