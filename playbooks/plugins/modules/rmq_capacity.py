#!/usr/bin/python
"""Runs the load test `broker-trio bench capacity` for the playbook capacity.

The test raises the rate of sends in steps, to find what each proxy and each pair can carry. It runs
in a job on the host (module_utils/rmq_jobs.py). This module exits from time to time to show
progress, and is then run again to wait for the same job.

The load must stop when the playbook does, but no task runs after Ctrl-C. So the module touches the
job's directory while it waits, and the job ends the command when that has not happened for a while.
"""

DOCUMENTATION = r"""
module: rmq_capacity
short_description: Measure the rate that each pair and proxy carries, and what limits it
description:
  - Raises a load on a topic of its own, and deletes that topic afterwards. Its messages take disk space until retention deletes them.
  - An option that is not set has the default of the command.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Runs the safety checks and returns the plan.}
  diff_mode: {support: none, description: Leaves no setting changed.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  pair: {description: "Broker names of the pairs to measure, separated by commas.", type: str}
  proxy: {description: "Names of the gRPC proxies to measure, separated by commas. C(none) measures only the pairs.", type: str}
  rate: {description: The messages a second to size the proxies for., type: str}
  p99_ms: {description: A rate passes only if 99 % of its sends take at most this many milliseconds., type: str}
  size: {description: The size of a message's body., type: str}
  step_seconds: {description: Seconds for which each rate is held., type: str}
  max_seconds: {description: The most seconds to spend on each pair and on each proxy., type: str}
  max_bytes: {description: The most bytes that the load may store on each pair., type: str}
  even_with_clients: {description: Measure although the cluster has other clients., type: bool, default: false}
  patience: {description: Seconds without any progress after which the module fails., type: int, default: 900}
  resume: {description: Internal; the action plugin that shows the progress passes its state between calls in it., type: dict}
"""

EXAMPLES = r"""
- name: Measure broker-a with messages of 4 KiB
  broker_trio.cluster.rmq_capacity:
    nameservers: [10.0.0.1:9876]
    pair: broker-a
    size: 4KiB
"""

RETURN = r"""
report:
  description: The command's output; empty if it has none.
  returned: always
  type: dict
problem:
  description: Why the command was refused or has failed; empty if it was not. The module itself does not fail for that.
  returned: always
  type: str
needs_consent:
  description: The command was refused only because the cluster has other clients.
  returned: always
  type: bool
plot:
  description: The plot as SVG; empty if no step was measured.
  returned: always
  type: str
"""

import os
import re
import select
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, CommandResult, parsed
from ..module_utils.rmq_jobs import JobFailed, read_end, run_job, watch_log
from ..module_utils.rmq_waiting import RESUME, Wait

PASSED_ON = ("pair", "rate", "p99_ms", "size", "step_seconds", "max_seconds", "max_bytes")
ABANDONED_S = 30
POLL_S = 0.5
REFUSED = 3


def build_command(module):
    params = module.params
    words = [params["program"], "bench", "capacity", "--json"]
    words += ["--nameserver=" + ";".join(params["nameservers"])]
    words += ["--%s=%s" % (key.replace("_", "-"), params[key]) for key in PASSED_ON if params[key]]
    if params["proxy"]:
        words += ["--no-proxies" if params["proxy"] == "none" else "--proxy=" + params["proxy"]]
    return words + ["--yes"] * params["even_with_clients"] + ["--dry-run"] * module.check_mode


def measure(command, is_watched, log):
    """Run the command to its end, in the job. With `is_watched`, stop once nobody polls."""
    job_directory = Path(log.name).parent
    with tempfile.TemporaryDirectory(prefix="broker-trio-capacity-") as directory:
        plot = Path(directory, "plot.svg")
        output = Path(directory, "report.json")
        with output.open("w") as stdout:
            process = subprocess.Popen([*command, "--plot=%s" % plot], stdout=stdout, stderr=log)
        while process.poll() is None:
            if is_watched and time.time() - job_directory.stat().st_mtime > ABANDONED_S:
                process.terminate()  # The command then deletes its topic.
                process.wait()
                shutil.rmtree(job_directory)
                raise JobFailed("nobody waited for the result")
            time.sleep(POLL_S)
        return {
            "rc": process.returncode,
            "stdout": output.read_text(encoding="utf-8"),
            "stderr": read_end(log.name),
            "plot": plot.read_text(encoding="utf-8") if plot.exists() else "",
        }


def is_controller_gone():
    """Whether the playbook has ended, which closes this module's stdout."""
    poller = select.poll()
    poller.register(1, select.POLLERR | select.POLLHUP)
    return bool(poller.poll(0))


def watch(wait):
    """Tell the job that somebody waits, and return the line of its last step."""
    directory = Path(wait.state["job"]["directory"])
    if is_controller_gone():
        with suppress(FileNotFoundError):
            os.utime(directory, (0, 0))
        sys.exit(1)
    os.utime(directory)
    return [line for line in watch_log(wait, directory / "log") if not line.startswith("plan: ")]


def describe_problem(result):
    if result["rc"] == 0:
        return ""
    # The error follows the lines of progress. Click writes its own with a capital letter.
    text = re.split(r"(?im)^error: ", result["stderr"])[-1]
    failed = CommandResult(result["rc"], None, text)
    problem = failed.problem or failed.meaning
    return "%s (%s)" % (problem, failed.advice) if failed.advice else problem


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            **{name: {"type": "str"} for name in PASSED_ON},
            "proxy": {"type": "str"},
            "even_with_clients": {"type": "bool", "default": False},
            "patience": {"type": "int", "default": 900},
            **RESUME,
        },
        supports_check_mode=True,
    )
    if not os.access(module.params["program"], os.X_OK):
        module.fail_json(
            msg="%s is not installed: first run ansible-playbook -i INVENTORY "
            "broker_trio.cluster.site" % module.params["program"]
        )
    wait = Wait(module)
    work = partial(measure, build_command(module), wait.can_report)
    try:
        result = run_job(wait, work, partial(watch, wait))
    except JobFailed as error:
        module.fail_json(msg="the measurement has failed: %s" % error)
    except FileNotFoundError:  # `measure` has stopped the load, and removed the job's directory.
        module.fail_json(msg="the load was stopped, as no task had polled for %d s" % ABANDONED_S)
    report = parsed(result["stdout"]) or {}
    # If the cluster has other clients, the command refuses without --yes. It then prints only its
    # plan, and the `question` that it would have asked at a terminal.
    needs_consent = result["rc"] == REFUSED and report.get("done") is False
    module.exit_json(
        changed=bool(report.get("pairs")),
        report=report,
        problem=report["question"] if needs_consent else describe_problem(result),
        needs_consent=needs_consent,
        plot=result["plot"],
    )


if __name__ == "__main__":
    main()
