"""Reads the output of `pair status --json` back into the view from which it was printed.

The Ansible playbooks run that command on a host of the cluster, because only such a host can reach
the pair. During an upgrade that host has another release, whose rules may differ. But the command
also prints the raw statuses of the replicas and nameservers. `read_view` returns
those as a `PairView`, which the playbooks then judge by the rules of their own release.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated

import msgspec

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import MemberStatus
from broker_trio.wire.integrity import IntegrityReport


class _Report(msgspec.Struct):
    """The raw statuses in `pair status --json`. The verdict that the host added is not read.

    Each dict is keyed by host:port. `classic` has the slaves of an Apache master, and `integrity`
    the damage in each replica's store. `silent` says why an address gave no status, and
    `tls_refused` and `timed_out` are subsets of its keys. Most keys are optional, because the
    report on the slaves of an Apache master lacks them.
    """

    broker_name: str
    replicas: dict[str, MemberStatus] = {}
    nameservers: dict[str, MemberStatus] = msgspec.field(default_factory=dict, name="witnesses")
    classic: dict[str, MemberStatus] = {}
    silent: dict[str, str] = {}
    integrity: dict[str, IntegrityReport] = {}
    tls_refused: frozenset[str] = frozenset()
    timed_out: frozenset[str] = frozenset()
    nameserver_count: Annotated[int, msgspec.Meta(ge=0)] = 0

    def __post_init__(self) -> None:
        """Refuse what is never printed. msgspec turns the `ValueError` into a `DecodeError`."""
        for address in self.replicas.keys() | self.integrity.keys():
            if address not in self.replicas or self.replicas[address].kept is None:
                raise ValueError(f"the state of the replica at {address} is missing")


def read_view(text: str | bytes, hosts: Mapping[str, str] = MappingProxyType({})) -> PairView:
    """Return the view in this JSON, with these `hosts`. Raises `msgspec.DecodeError`."""
    report = msgspec.json.decode(text, type=_Report)
    return PairView(
        broker_name=report.broker_name,
        replicas=report.replicas,
        nameservers=report.nameservers,
        silent=report.silent,
        nameserver_count=report.nameserver_count,
        classic=report.classic,
        integrity=report.integrity,
        tls_refused=report.tls_refused,
        timed_out=report.timed_out,
        hosts=hosts,
    )
