"""Gives the servers of a simulated pair their own settings files, and edits the lists in them.

A file has little but the lists. It is rendered from the settings that the cluster keeps for
the server's next start, so a running and a restarted server find the same lists. Lists are given as
host names. `wait` reads what a playbook reads at /configz.
"""

import json
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from broker_trio.broker.config import BrokerConfig
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.settings.load import load
from broker_trio.namesrv.config import NameserverConfig, WitnessSection
from broker_trio.runtime.config_file import ConfigFile, FileReport
from broker_trio.sim.time import until
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.pair import Pair

IN_FORCE_S: Final = 15.0  # A new nameserver needs seven of them to learn the epoch records.


def give_files(pair: Pair) -> None:
    """Let all servers follow a file. Call it before they start."""
    for number, name in enumerate(pair.broker_names):
        pair.settings[name].update(replica_id=number + 1, role="slave" if number else "master")
        write_peers(pair, pair.broker_names, at=[name])
        write_nameservers(pair, pair.nameserver_names, at=[name])
        _give_file(pair, name)
    for name in pair.nameserver_names:
        write_nameservers(pair, pair.nameserver_names, at=[name])
        _give_file(pair, name)


def start_replica(
    pair: Pair, name: str, replica_id: int, *, replicas: Sequence[str], nameservers: Sequence[str]
) -> None:
    """Start a replica on a new host, with these lists in its file."""
    pair.settings[name] = {
        **pair.settings[pair.broker_names[0]],
        "replica_id": replica_id,
        "role": "slave",
    }
    pair.add_broker(name)
    write_peers(pair, replicas, at=[name])
    write_nameservers(pair, nameservers, at=[name])
    _give_file(pair, name)
    pair.begin(name)


def start_nameserver(pair: Pair, name: str, nameservers: Sequence[str]) -> None:
    """Start a nameserver on a new host, without epoch records."""
    pair.add_nameserver(name)
    write_nameservers(pair, nameservers, at=[name])
    _give_file(pair, name)
    pair.begin(name)


def write_peers(pair: Pair, replicas: Sequence[str], *, at: Iterable[str]) -> None:
    for name in at:
        peer, *others = (f"{one}:{BROKER_PORT}" for one in replicas if one != name)
        pair.settings[name].update(peer=peer, others=tuple(others))


def write_nameservers(pair: Pair, nameservers: Sequence[str], *, at: Iterable[str]) -> None:
    for name in at:
        addresses = tuple(f"{one}:{NAMESERVER_PORT}" for one in nameservers if one != name)
        if name in pair.settings:
            pair.overrides[name]["nameservers"] = addresses
        else:
            is_new = not pair.history.sent  # Only a cluster's first nameservers need not learn.
            pair.overrides[name]["witness"] = WitnessSection(others=addresses, new=is_new)


def report(pair: Pair, name: str) -> FileReport:
    app = pair.apps[name] if name in pair.settings else pair.nameserver_apps[name]
    return app.follower.report()


def list_waits(pair: Pair, names: Sequence[str]) -> dict[str, str]:
    """Return why each of these servers lacks a list of its file, if it does."""
    waits = {
        name: report(pair, name).waiting if pair.is_serving(name) else "it does not serve"
        for name in names
    }
    return {name: why for name, why in waits.items() if why}


async def wait(pair: Pair, names: Sequence[str], within_s: float = IN_FORCE_S) -> None:
    """Wait until these servers have their files' lists in force. Raises `Violation`."""
    if not await until(lambda: not list_waits(pair, names), within_s):
        waits = list_waits(pair, names)
        raise Violation("I19", f"lists are not in force after {within_s:g} s: {waits}")


def _give_file(pair: Pair, name: str) -> None:
    kind = BrokerConfig if name in pair.settings else NameserverConfig
    read = partial(_render, pair, name)
    started = load(kind, read().decode(), {}, _accept)
    pair.arguments[name]["config_file"] = ConfigFile(read, {}, started, _accept)


def _accept(_config: object) -> list[str]:
    """A file with only the lists would not pass a server's checks."""
    return []


def _render(pair: Pair, name: str) -> bytes:
    if name in pair.settings:
        keys = {
            "nameservers": pair.overrides[name]["nameservers"],
            "replication.peer": pair.settings[name]["peer"],
            "replication.others": pair.settings[name]["others"],
            "replication.key_file": "pair.key",
        }
    else:
        keys = {"witness.others": pair.overrides[name]["witness"].others}
    return "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items()).encode()
