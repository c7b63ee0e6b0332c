"""Says which faults a pair with automatic failover survives, by where its nameservers run.

Both a failover and running degraded need a majority of the nameservers. `doctor` and the playbooks'
preflight print this. Ansible's Python imports it, so it uses the standard library alone.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

ADVICE: Final = "run three nameservers on three hosts that have no broker"


class Survival(NamedTuple):
    """Lists the faults after which sends succeed again without a person, and the others."""

    survives: tuple[str, ...]
    does_not: tuple[str, ...]

    @property
    def text(self) -> str:
        """Return both lists as one sentence."""
        survives = f"it survives automatically: {'; '.join(self.survives)}"
        return (
            (f"{survives}. It does not survive: {'; '.join(self.does_not)}")
            if self.does_not
            else survives
        )


def survival(replica_hosts: Sequence[str], nameserver_hosts: Sequence[str]) -> Survival:
    """Judge a pair. Each server is named by its host, so a host may be listed several times."""
    count = len(nameserver_hosts)
    spare = count - (count // 2 + 1)
    faults = {"a replica's dead process or hung disk": True}
    for host in dict.fromkeys(replica_hosts):
        there = nameserver_hosts.count(host)
        if replica_hosts.count(host) > 1:
            which = "both" if len(replica_hosts) == 2 else "several"
            faults[f"the loss of {host}, which has {which} replicas"] = False
        else:
            also = f" with {there} of {count} nameservers" if there else ""
            faults[f"the loss of {host}{also}"] = there <= spare
    most = max(map(nameserver_hosts.count, replica_hosts), default=0)
    elsewhere = [
        nameserver_hosts.count(one) for one in nameserver_hosts if one not in replica_hosts
    ]
    faults["a replica's dead process while a nameserver is down"] = spare > 0
    if spare and elsewhere:
        faults["the loss of a replica's and a nameserver's host"] = most + max(elsewhere) <= spare
    return Survival(
        tuple(fault for fault, survives in faults.items() if survives),
        tuple(fault for fault, survives in faults.items() if not survives),
    )
