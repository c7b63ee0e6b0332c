"""Decides whether a run may go on without hosts that do not respond, and says what to do.

preflight.yml calls it after it has tried to read every host, and before anything is changed. A host
is *down* if ssh does not reach it while other hosts are deployed. There are two outcomes:

    the run is safe without it ──────────────▶ the group `hosts_down`, which later plays leave out;
                                               site.yml does all the rest, and then fails
    the run is not safe without it ──────────▶ preflight refuses

In a new cluster no host counts as down: one that does not respond is a mistake in the inventory.

The variable `host_now` has the result of reading a host (the module rmq_host). Its fact `units`
lists the systemd units of our nameserver and brokers there, so it is empty before a deployment. The
nameservers keep a record of each pair's master, and a failover needs a majority of them.
"""

from collections.abc import Iterator, Sequence

from .instances import (
    DOWN,
    NAMESERVER_UNIT,
    SERVER_GROUPS,
    Groups,
    HostVars,
    all_instances,
    facts_of,
    hosts_of,
)
from .messages import playbook_command
from .releases import deployed_release
from .security.changes import running
from .security.modes import KINDS, security_mode
from .variables import Variables

FINISHED = (
    "run_finished"  # Ansible cannot end a playbook early; with this group, plays find no host.
)
# Ansible reports these only as text: the first over ssh, the second on a local connection.
SUDO_TIMEOUTS = ("waiting for privilege escalation prompt", "Timed out waiting for become success")


def play_pattern(groups: Groups, names: Sequence[str]) -> list[str]:
    """The `hosts` of a play: these groups and hosts, without hosts that are down.

    Ansible warns of a group that is missing, so those are left out too.
    """
    found = [name for name in names if groups.get(name) or name in groups["all"]]
    if not found or groups.get(FINISHED):
        return ["!all"]
    return [*found, f"!{DOWN}"] if groups.get(DOWN) else found


def is_down(hostvars: HostVars, groups: Groups, host: str) -> bool:
    """Whether ssh did not reach a host of a cluster that is deployed."""
    if not hostvars[host].get("host_now", {}).get("unreachable"):
        return False
    return any(facts_of(hostvars, each).get("units") for each in hosts_of(groups, SERVER_GROUPS))


def down_hosts(groups: Groups, names: Sequence[str]) -> list[str]:
    """The hosts of these groups that are down."""
    return [host for host in hosts_of(groups, names) if host in groups.get(DOWN, [])]


def advise_on_host(groups: Groups, host: str) -> str:
    """What to do about a host that is down."""
    if 2 * len(down_hosts(groups, ["nameservers"])) > len(groups["nameservers"]):
        for_good = f"and so are most nameservers, run {playbook_command('recover_majority')}"
    else:
        for_good = f"replace or delete it in the inventory, and run {playbook_command('site')}"
    return f"start {host}, and run this again. If it is lost for good, {for_good}"


def advise_on_sudo(variables: Variables) -> list[str]:
    """Say what to do if Ansible timed out waiting for sudo. A hanging host gives the same error."""
    error = str(variables.get("host_now", {}).get("msg", ""))
    if not any(text in error for text in SUDO_TIMEOUTS):
        return []
    return [
        "if it has sudo-rs, as Ubuntu does since 25.10, this Ansible may not recognise its password "
        "prompt: set ansible_become_exe: sudo.ws for that host, or allow sudo without a password"
    ]


def _sudo_notes(hostvars: HostVars, hosts: Sequence[str]) -> list[str]:
    return [f"{host}: {text}" for host in hosts for text in advise_on_sudo(hostvars[host])]


def down_notes(hostvars: HostVars, groups: Groups) -> list[str]:
    """A line for each host that the run leaves out, with the error of ssh."""
    notes = []
    for host in groups.get(DOWN, []):
        error = " ".join(str(hostvars[host]["host_now"].get("msg", "no answer")).split())
        notes.append(f"{host} is unreachable, and this run goes on without it: {error}")
    notes += _sudo_notes(hostvars, groups.get(DOWN, []))
    if down_hosts(groups, SERVER_GROUPS):
        notes.append("pairs survive the failures above only while all their hosts are up")
    return notes


def left_out_failure(groups: Groups) -> str:
    """The last words of a deployment that has done its work on all hosts but those that are down."""
    reason = "this run has done its work only on the other hosts"
    return "\n".join(down_host_refusal(groups, groups[DOWN], [reason]))


def down_host_problems(hostvars: HostVars, groups: Groups, release: str, need: str) -> list[str]:
    """Say why this run is not safe without the servers that are down, and what to do.

    `release` is the one that the run installs, or "". A playbook that always needs every host gives
    its reason in `need`.
    """
    down = down_hosts(groups, SERVER_GROUPS)
    if not down:
        return []
    reasons = [need] if need else list(dict.fromkeys(_find_reasons(hostvars, groups, release)))
    if not reasons:
        return []
    return down_host_refusal(groups, down, reasons) + _sudo_notes(hostvars, down)


def down_host_refusal(groups: Groups, down: Sequence[str], reasons: Sequence[str]) -> list[str]:
    """The lines of a refusal to run without these hosts."""
    who = f"{', '.join(down)} {'is' if len(down) == 1 else 'are'} unreachable"
    advice = [f"next: {advise_on_host(groups, host)}" for host in down]
    return [*(f"{who}, and {reason}" for reason in reasons), *advice]


def _find_reasons(hostvars: HostVars, groups: Groups, release: str) -> Iterator[str]:
    yield from _find_missing_majority(hostvars, groups)
    yield from _find_missing_brokers(hostvars, groups)
    for host in hosts_of(groups, SERVER_GROUPS):
        variables = hostvars[host]
        if deployed_release(variables.get("host_now")) not in ("", release) and release:
            yield f"a change to the release {release} must reach every host"
        for server in running(variables).values():
            if any(server[kind] != security_mode(variables, kind) for kind in KINDS):
                yield "a change of auth_mode or tls_mode must reach every host"


def _find_missing_majority(hostvars: HostVars, groups: Groups) -> Iterator[str]:
    """Yield why the run cannot do without the nameservers that are down."""
    down = down_hosts(groups, ["nameservers"])
    if not down:
        return
    count = len(groups["nameservers"])
    if count - len(down) <= count // 2:
        yield f"{count - len(down)} of {count} nameservers are no majority"
    for host in groups["nameservers"]:
        facts = facts_of(hostvars, host)
        if facts and NAMESERVER_UNIT not in facts["units"]:
            yield f"the new nameserver on {host} must copy the records of all others"


def _find_missing_brokers(hostvars: HostVars, groups: Groups) -> Iterator[str]:
    """Yield a reason for each broker name that has a replica down, and no other one running."""
    brokers = all_instances(hostvars, groups["brokers"])
    down = groups[DOWN]
    for name in dict.fromkeys(each["name"] for each in brokers if each["host"] in down):
        others = [each for each in brokers if each["name"] == name and each["host"] not in down]
        servers = [running(hostvars[each["host"]]).get(each["instance"]) for each in others]
        # `pair` has the digests of the key that the server shares with its peer.
        if not any(server and server["pair"] for server in servers):
            yield f"no other replica of {name} runs"
