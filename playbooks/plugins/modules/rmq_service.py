#!/usr/bin/python
"""Starts, restarts or stops a unit.

The roles start brokers and nameservers with it, and the rolling restart restarts them.

A start can take long, because a broker first recovers its store. So `systemctl` runs in a detached
process, and the module exits from time to time to show the progress. It is then run again, or
*resumed*, with its earlier state in `wait.state`.
"""

DOCUMENTATION = r"""
module: rmq_service
short_description: Start, restart or stop a server's unit
description:
  - Shows the progress of a long start, and names the causes of a failed one.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would be started.}
  diff_mode: {support: none, description: The state of a unit is one word.}
options:
  unit: {description: Name of the systemd unit., type: str, required: true}
  release: {description: The release that a restart with I(root) activates., type: str, default: ''}
  program: {description: The broker-trio command that explains a failed start., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  http: {description: The server's HTTP address; it reports the progress of a long start., type: str, default: ''}
  root:
    description: Where releases are installed; if set, a restart switches C(current) to I(release) first.
    type: str
    default: ''
  state:
    description:
      - C(started) enables and starts the unit. It never restarts a running one.
      - C(restarted) restarts the unit, and waits until it is ready.
      - C(stopped) stops the unit, and does not disable it.
    type: str
    choices: [started, restarted, stopped]
    default: started
  patience: {description: Seconds without any progress after which the module fails., type: int, default: 600}
  resume: {description: Internal; the action plugin that shows the progress passes its state between calls in it., type: dict}
"""

EXAMPLES = r"""
- name: Start the nameserver
  broker_trio.cluster.rmq_service:
    unit: broker-trio-nameserver.service
"""

RETURN = r"""
active:
  description: Whether it ran before.
  returned: always
  type: bool
"""

import os
from contextlib import suppress
from functools import partial

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import PROGRAM, parsed
from ..module_utils.rmq_jobs import JobFailed, is_resumed, run_job
from ..module_utils.rmq_links import on_disk, switch
from ..module_utils.rmq_waiting import RESUME, Wait, read_readiness

LINES = "20"
QUIET_S = 120  # An ordinary restart, with its draining, takes less.


def systemctl(module, *words):
    return module.run_command(["systemctl", *words])


def read_state(module, unit):
    return systemctl(module, "is-active", unit)[1].strip()


def bring(module, verb, unit, wait):
    """Start or restart a unit once its files are on the disk."""
    systemctl(module, "daemon-reload")
    systemctl(module, "enable", "--quiet", unit)
    on_disk(module, "/etc")
    if read_state(module, unit) == "deactivating":
        verb = "restart"  # In the pause after a failure, a start would report that old failure.
    systemctl(module, "reset-failed", unit)
    wait.state["verb"] = verb
    run_start(module, verb, unit, wait)


def watch_start(module, wait):
    """Measure the recovery, and return what to show of it."""
    params = module.params
    problem = ""
    recovery = ""
    # The old process of a restart is not asked: it may not know the secrets that are on disk now.
    if params["http"] and read_state(module, params["unit"]) == "activating":
        with suppress(OSError):  # The process may not have opened its port yet.
            problem, recovery = read_readiness(params["http"], wait)
    if not problem:
        wait.note_progress()  # Nothing shows a stall, so systemd decides how long to wait.
        problem = "%s is still starting, time left unknown" % params["unit"]
    if recovery:
        return [recovery]
    return [problem] if wait.waited_s >= QUIET_S else []


def run_start(module, verb, unit, wait):
    """Wait until systemd has started the unit. A failure names its causes."""
    watch = partial(watch_start, module, wait)
    try:
        code, _, err = run_job(wait, lambda _log: systemctl(module, verb, unit), watch)
    except JobFailed as error:
        advice = "the unit was not stopped; next: sudo broker-trio doctor --host"
        module.fail_json(msg="%s %s: %s; %s" % (verb, unit, error, advice))
    if code:
        _, lines, _ = module.run_command(["journalctl", "-u", unit, "-n", LINES, "-o", "cat"])
        causes = "\n".join(list_causes(module)) or err.strip()
        module.fail_json(msg="%s %s: %s" % (verb, unit, causes), journal=lines.splitlines())


def list_causes(module):
    """What `doctor --host` finds, beyond the fact that a server does not respond."""
    program = module.params["program"]
    if not os.access(program, os.X_OK):
        return []
    _, out, _ = module.run_command([program, "doctor", "--host", "--json"])
    findings = (parsed(out) or {}).get("findings", [])
    return [
        "%(subject)s: %(text)s; next: %(advice)s" % finding
        for finding in findings
        if finding["level"] == "fail" and finding["check"] != "serves"
    ]


def main():
    module = AnsibleModule(
        argument_spec={
            "unit": {"type": "str", "required": True},
            "release": {"type": "str", "default": ""},
            "program": {"type": "str", "default": PROGRAM},
            "http": {"type": "str", "default": ""},
            "root": {"type": "str", "default": ""},
            "state": {
                "type": "str",
                "choices": ["started", "restarted", "stopped"],
                "default": "started",
            },
            "patience": {"type": "int", "default": 600},
            **RESUME,
        },
        supports_check_mode=True,
    )
    params = module.params
    unit = params["unit"]
    wait = Wait(module)
    if is_resumed(wait):  # An earlier run has begun the start: only wait, and return its result.
        run_start(module, wait.state["verb"], unit, wait)
        module.exit_json(**wait.state["result"])
    active = systemctl(module, "is-active", "--quiet", unit)[0] == 0
    enabled = systemctl(module, "is-enabled", "--quiet", unit)[0] == 0
    result = {"active": active, "changed": False}
    wait.state["result"] = result
    if params["state"] == "stopped":
        # A unit that keeps failing is not active, but would start again.
        result["changed"] = active or read_state(module, unit) in ("activating", "deactivating")
        if result["changed"] and not module.check_mode:
            code, out, err = systemctl(module, "stop", unit)
            if code:
                module.fail_json(msg="stop %s: %s" % (unit, err.strip()))
    elif params["state"] == "restarted":
        result["changed"] = True
        if params["root"]:
            switch(module, params["root"], params["release"])
        if not module.check_mode:
            bring(module, "restart", unit, wait)
    elif not active:
        result["changed"] = True
        if not module.check_mode:
            bring(module, "start", unit, wait)
    elif not enabled:
        result["changed"] = True
        if not module.check_mode:
            systemctl(module, "enable", "--quiet", unit)
    module.exit_json(**result)


if __name__ == "__main__":
    main()
