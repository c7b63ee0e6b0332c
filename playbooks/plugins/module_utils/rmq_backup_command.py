"""Finds and runs a `broker-trio` that has the commands for backups in a directory.

The modules rmq_backup and rmq_restore need these commands, which exist since 0.11.0. On a host that
runs an older release, roles/common/tasks/backup_release.yml installs a newer one beside it. On the
controller, the package is in Ansible's own Python.

Most work is done by `broker-trio backup step`, which reads a JSON request with the module's options
from stdin, and prints the module's result. `program` is the path ROOT/RELEASE/bin/broker-trio, and
the file `.installed` marks each release below ROOT that is complete.
"""

import json
import os
import sys
from pathlib import Path

from .rmq_cli import CommandResult, parsed, pass_warnings


def list_commands(program):
    """List the commands to try: `program`, the installed releases (newest first), this Python."""
    markers = Path(program).parent.parent.parent.glob("*/.installed")
    newest_first = sorted(markers, key=os.path.getmtime, reverse=True)
    programs = [program, *(str(marker.with_name("bin") / "broker-trio") for marker in newest_first)]
    commands = [[each] for each in programs if os.access(each, os.X_OK)]
    return [*commands, [sys.executable, "-P", "-m", "broker_trio"]]


def find_command(module):
    """Return the argv of the first `broker-trio` that has `backup step`, or fail the module."""
    for command in list_commands(module.params["program"]):
        try:
            code, _, error = module.run_command(
                [*command, "backup", "step", "--help"], handle_exceptions=False
            )
        except OSError as problem:  # This release has lost its Python.
            code, error = 1, str(problem)
        if code == 0:
            return command
    return module.fail_json(
        msg="this host has no working broker-trio 0.11.0 or later, which backups need: the "
        "playbook backup installs it beside the running release",
        stderr=error,
    )


def read_result(module, code, out, err):
    """Show a command's warnings in Ansible, and return its data. A failure ends the module."""
    pass_warnings(module, err)
    result = CommandResult(code, parsed(out), err.strip())
    if code or result.data is None:
        module.fail_json(msg=result.text or "broker-trio %s" % result.meaning, rc=code)
    return result.data


def run_step(module, request):
    """Run `backup step`, whose request has the options of rmq_backup."""
    command = [*find_command(module), "backup", "step"]
    if request.get("nameservers"):
        command += ["-n", ";".join(request["nameservers"])]
    return read_result(module, *module.run_command(command, data=json.dumps(request)))
