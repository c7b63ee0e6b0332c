#!/usr/bin/python
"""Gives a host's running servers a new list of nameservers, and waits until their lists are in force.

A server takes its lists of nameservers and peers from its own file. It may decline one for a while,
as long as that would be unsafe, and /configz says why. The module changes nothing else in a file, so
no check of the roles is bypassed.
"""

DOCUMENTATION = r"""
module: rmq_lists
short_description: Change the servers' list of nameservers without a restart
description:
  - Waits until each running server of I(kinds) has the nameservers and peers of its settings file in force.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: "Reports which files would change, and does not wait."}
  diff_mode: {support: full, description: The list of each file.}
options:
  kinds: {description: "Any of C(nameserver), C(broker) and C(proxy).", type: list, elements: str, required: true}
  nameservers:
    description: The addresses of all nameservers as host:port. If empty, the files stay as they are.
    type: list
    elements: str
    default: []
  patience: {description: Seconds after which the module fails., type: int, default: 120}
"""

EXAMPLES = r"""
- name: Give the brokers a third nameserver
  broker_trio.cluster.rmq_lists:
    kinds: [broker]
    nameservers: [10.0.0.1:9876, 10.0.0.2:9876, 10.0.0.3:9876]
"""

RETURN = r"""
waited:
  description: Seconds that the module has waited.
  returned: success
  type: float
"""

import os
import shutil
import time
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_secured import tables_in, text_of
from ..module_utils.rmq_servers import (
    list_settings_files,
    read_report,
    sha256_of,
    unit_of,
    with_nameservers,
)

POLL_S = 0.2
STOPPED = ("inactive", "failed")  # A server that is still starting may have read the former file.


def replace_file(path: str, text: str) -> None:
    """Replace a file durably, so that no later start has an earlier list."""
    unfinished = path + ".part"
    before = os.stat(path)
    with open(os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as out:
        out.write(text)
        out.flush()
        os.chown(unfinished, before.st_uid, before.st_gid)
        shutil.copymode(path, unfinished)
        os.fsync(out.fileno())
    os.replace(unfinished, path)
    directory = os.open(os.path.dirname(path), os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def list_others(module: AnsibleModule, kind: str, config: dict[str, Any]) -> list[str]:
    """Return the list for one server's file. A nameserver does not list itself."""
    own = config.get("listen") if kind == "nameserver" else None
    return [address for address in module.params["nameservers"] if address != own]


def write_list(module: AnsibleModule, kind: str, path: str) -> dict[str, str]:
    """Put the list into one file. Returns the diff, which is empty if the file has the list."""
    before = text_of(path)
    after = with_nameservers(before, kind, list_others(module, kind, tables_in(before)))
    if after == before:
        return {}
    if not module.check_mode:
        replace_file(path, after)
    return {"before_header": path, "after_header": path, "before": before, "after": after}


def find_delay(module: AnsibleModule, kind: str, instance: str, path: str) -> str:
    """Say why a server does not have the lists of its file. One that is stopped starts with them."""
    state = module.run_command(["systemctl", "is-active", unit_of(kind, instance)])[1].strip()
    if state in STOPPED:
        return ""
    text = text_of(path)
    config = tables_in(text)
    try:
        report = read_report(kind, config)
    except OSError as error:
        return "%s does not report its lists: %s" % (instance, error)
    if report["file_sha256"] != sha256_of(text):
        return "%s has not read %s" % (instance, path)
    if report["waiting"]:
        return "%s: %s" % (instance, report["waiting"])
    wanted = list_others(module, kind, config)
    if module.params["nameservers"] and set(report["nameservers"]) != set(wanted):
        return "%s has the nameservers %s" % (instance, ", ".join(report["nameservers"]))
    return ""


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "kinds": {"type": "list", "elements": "str", "required": True},
            "nameservers": {"type": "list", "elements": "str", "default": []},
            "patience": {"type": "int", "default": 120},
        },
        supports_check_mode=True,
    )
    servers = [each for each in list_settings_files() if each[0] in module.params["kinds"]]
    diffs = []
    if module.params["nameservers"]:
        diffs = list(filter(None, (write_list(module, kind, path) for kind, _, path in servers)))
    began = time.monotonic()
    while not module.check_mode:
        delays = list(filter(None, (find_delay(module, *server) for server in servers)))
        if not delays:
            break
        if time.monotonic() - began > module.params["patience"]:
            text = "not in force after %d s: %s; fix that, and run this playbook again"
            module.fail_json(
                msg=text % (module.params["patience"], "; ".join(delays)), changed=bool(diffs)
            )
        time.sleep(POLL_S)
    module.exit_json(changed=bool(diffs), diff=diffs, waited=round(time.monotonic() - began, 2))


if __name__ == "__main__":
    main()
