"""Warns if the failure of one availability zone would stop a pair or prevent a failover.

The inventory names each host's zone in `base_zone`.

A pair's master and slave belong in different zones. Its failover needs a majority of the
nameservers, so no zone should hold half of them. preflight.yml prints the warnings before a
deployment, and the summary of site.yml repeats them at its end.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from .failover import list_possible_members, pairs_of
from .instances import SERVER_GROUPS, Groups, HostVars, hosts_of
from .variables import option


def zone_warnings(hostvars: HostVars, groups: Groups) -> list[str]:
    """Warnings for preflight and the summary; none in an inventory without zones."""
    written = {
        host: option(hostvars[host], "base_zone") for host in hosts_of(groups, SERVER_GROUPS)
    }
    if not any(written.values()):
        return []
    zones = _unify_spellings(written)
    warnings = [
        *_check_spellings(written, zones),
        *_check_pairs(hostvars, groups, zones),
        *_check_nameservers(groups["nameservers"], zones),
    ]
    if unnamed := [host for host, zone in zones.items() if not zone]:
        warnings.append(f"zones are checked without {', '.join(unnamed)}: set base_zone there")
    return warnings


def _unify_spellings(written: Mapping[str, str]) -> dict[str, str]:
    """Give all hosts the first spelling of their zone, whatever its letter case and separators."""
    first_spellings: dict[str, str] = {}
    return {
        host: first_spellings.setdefault(re.sub("[ _]", "-", zone.casefold()), zone)
        for host, zone in written.items()
    }


def _check_spellings(written: Mapping[str, str], zones: Mapping[str, str]) -> Iterator[str]:
    for host, zone in zones.items():
        if written[host] != zone:
            yield f"zone {written[host]} of {host} counts as {zone}: spell base_zone the same way"


def _check_pairs(hostvars: HostVars, groups: Groups, zones: Mapping[str, str]) -> Iterator[str]:
    """Warn of a zone with two replicas that may be the ones in sync."""
    for name, replicas in pairs_of(hostvars, groups).items():
        members = [each["host"] for each in list_possible_members(replicas)]
        for zone in dict.fromkeys(zones[host] for host in members):
            hosts = [host for host in members if zones[host] == zone]
            if not zone or len(hosts) < 2:
                continue
            count = "both" if len(members) == 2 else f"{len(hosts)} of the 3"
            takes = "takes" if hosts == members else "may take"
            yield (
                f"zone {zone} holds {count} replicas of {name} ({', '.join(hosts)}), so its failure "
                f"{takes} both copies: move one to another zone"
            )


def _check_nameservers(hosts: Sequence[str], zones: Mapping[str, str]) -> Iterator[str]:
    """Warn of a zone with half or more of the nameservers, since the rest is no majority."""
    for zone, count in Counter(zones[host] for host in hosts).items():
        if zone and 2 * count >= len(hosts):
            yield (
                f"zone {zone} holds {count} of {len(hosts)} nameservers, so its failure leaves no "
                "majority for a failover: run one in each of three zones"
            )
