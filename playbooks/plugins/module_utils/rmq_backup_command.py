"""Runs the commands for backups in a directory, for the modules rmq_backup and rmq_restore.

Most work is done by `broker-trio backup step`, which reads a JSON request with the module's options
from stdin, and prints the module's result.
"""

import json
import os
import sys

from .rmq_cli import CommandResult, parsed, pass_warnings


def find_command(module):
    """Return the argv of `broker-trio`: `program` on a host, and Ansible's Python on the controller."""
    program = module.params["program"]
    if os.access(program, os.X_OK):
        return [program]
    return [sys.executable, "-P", "-m", "broker_trio"]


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
