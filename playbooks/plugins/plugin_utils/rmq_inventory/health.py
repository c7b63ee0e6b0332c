"""Says why a cluster is not healthy, by the results of tasks/check_servers.yml.

health.yml fails with these reasons, and status.yml shows them.

Those tasks run the module rmq_state for each server. Its result has a sentence for each unmet
condition in `missing`, and a code for each sentence in `causes`.

The tasks register those results as `health_nameserver` and `health_brokers`. The latter is a loop,
in whose results `broker_each` describes the broker. status.yml also registers `host_read`, the
facts that the module rmq_host has read of the host.

Three of the codes matter here: `NO_RESPONSE` (the server does not respond on its own host),
`NAMESERVER` (a nameserver that was queried does not respond), and `PAIR` (the pair is not healthy;
the result's `seen` then has its status).
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from ...module_utils.rmq_unmet import NAMESERVER, NO_RESPONSE, PAIR
from .hosts_down import advise_on_host
from .instances import (
    NAMESERVER_UNIT,
    SERVER_GROUPS,
    Groups,
    HostVars,
    Instance,
    all_instances,
    hosts_of,
)
from .messages import playbook_command
from .operations import TaskResult
from .status import pair_lines, pair_status

# Causes that this module adds to those of rmq_state.
NOT_ASKED = "not_asked"  # The task failed without a finding.
SSH_FAILED = "ssh_failed"
NOT_CONFIGURED = "not_configured"
NO_SETTINGS = (
    "it has no settings, so it is not deployed. If its pair was decommissioned, remove it from "
    "the inventory"
)


class Problem(NamedTuple):
    """One reason: a code for programs, a sentence, and the server's host and systemd unit."""

    cause: str
    text: str
    host: str
    unit: str = ""


def find_problems(hostvars: HostVars, hosts: Sequence[str], groups: Groups) -> Iterator[Problem]:
    """Yield the problems of these hosts' nameservers and brokers."""
    instances = all_instances(hostvars, groups.get("brokers", []))
    for host in hosts:
        variables = hostvars[host]
        read = variables.get("host_read") or {}
        # status.yml could not read the host, and so has not checked its servers. That failure is
        # the host's only problem.
        if read and "facts" not in read:
            yield from read_result(read, host, "", host, instances)
            continue
        if nameserver := variables.get("health_nameserver"):
            who = f"the nameserver on {host}"
            yield from read_result(nameserver, host, NAMESERVER_UNIT, who, instances)
        for result in (variables.get("health_brokers") or {}).get("results", []):
            broker = result["broker_each"]
            who = f"{broker['replica']} on {host}"
            # The instances with a settings file; None in health.yml, which has no `host_read`.
            configured = read.get("facts", {}).get("configured")
            if configured is not None and broker["instance"] not in configured:
                yield Problem(NOT_CONFIGURED, f"{who}: {NO_SETTINGS}", host)
            else:
                yield from read_result(result, host, broker["unit"], who, instances)


def read_result(
    result: TaskResult, host: str, unit: str, who: str, instances: Sequence[Instance]
) -> Iterator[Problem]:
    """Yield the problems in one result of rmq_state. A failed task is a problem too.

    `who` names the server in the sentences, and `instances` are the inventory's brokers.
    """
    if result.get("skipped"):
        return
    if result.get("unreachable") or "missing" not in result:
        why = " ".join(str(result.get("msg", result)).split())
        cause = SSH_FAILED if result.get("unreachable") else NOT_ASKED
        yield Problem(cause, f"{who}: cannot be asked: {why}", host)
        return
    for cause, text in zip(result["causes"], result["missing"], strict=True):
        if cause == PAIR and result["seen"]:
            asked = {
                "pair_name": result["broker_each"]["name"],
                "stdout": json.dumps(result["seen"]),
            }
            (line,) = pair_lines([pair_status(asked, instances)])
            yield Problem(cause, f"pair {line}", host)
        elif cause in (PAIR, NAMESERVER):
            # Several brokers find the same fault of a pair or a nameserver. Without `who` their
            # sentences are equal, so the callers show it once.
            yield Problem(cause, text, host)
        else:
            yield Problem(cause, f"{who}: {text}", host, unit)


def describe_starts(problems: Sequence[Problem]) -> str:
    """The commands that start the servers which do not respond on their own hosts."""
    stopped = [each for each in problems if each.cause == NO_RESPONSE]
    return ", ".join(f"systemctl start {each.unit} on {each.host}" for each in stopped)


def health_problems(
    hostvars: HostVars, hosts: Sequence[str], groups: Groups | None = None
) -> list[str]:
    """Every reason of all hosts, each once, and the commands that start stopped servers."""
    problems = list(find_problems(hostvars, hosts, groups or {}))
    lines = [each.text for each in problems]
    if starts := describe_starts(problems):
        lines.append(f"next: {playbook_command('site')}, or {starts}")
    if groups:
        down = [each.host for each in problems if each.cause == SSH_FAILED]
        lines += [f"next: {advise_on_host(groups, host)}" for host in down]
    return list(dict.fromkeys(lines))


def health_report(hostvars: HostVars, groups: Groups, loss_playbook: str = "") -> dict[str, Any]:
    """Return whether health.yml would have `passed`, its `problems`, and `lines` for status.yml.

    The lines leave out what status.yml shows anyway: pairs, and hosts that ssh does not reach.
    `loss_playbook` is the playbook that status.yml recommends after a loss of data or hosts, or "".
    That playbook must run first, so with one the lines do not advise starting servers.
    """
    hosts = [host for host in hosts_of(groups, SERVER_GROUPS) if "host_read" in hostvars[host]]
    problems = list(find_problems(hostvars, hosts, groups))
    lines = [f"health check: {'failed' if problems else 'passed'}"]
    lines += [f"  {each.text}" for each in problems if each.cause not in (PAIR, SSH_FAILED)]
    if (starts := describe_starts(problems)) and not loss_playbook:
        lines.append(f"next: {starts}")
    return {
        "passed": not problems,
        "problems": list(dict.fromkeys(each.text for each in problems)),
        "lines": list(dict.fromkeys(lines)),
    }
