#!/usr/bin/python
"""Writes a backup into a data directory that has no store.

The playbook restore runs it on a broker's host, with a backup directory that rmq_backup has made.
The playbook recover uses it to see what a data directory holds. A restored store keeps a marker
file that identifies its backup, by which a repeated run knows that nothing is left to do.
"""

DOCUMENTATION = r"""
module: rmq_restore
short_description: Write a backup into an empty data directory
description:
  - Refuses a directory that has a store. To its pair the restored store is a new one, without the old identity and epoch.
  - An interrupted run is resumed. A backup that is restored already is left unchanged.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: "Checks, and reports that the store would be written; the backup need not be on the host."}
  diff_mode: {support: none, description: A new store.}
options:
  program: {description: "The broker-trio command to run, as in rmq_backup.", type: str, default: /opt/broker-trio/current/bin/broker-trio}
  folder:
    description:
      - Directory of the backup on this host. With I(state=allowed) or in check mode, I(digest) can stand in for it.
    type: path
    default: ''
  digest:
    description:
      - The sha256 of the backup's manifest. Without I(folder), it shows whether this backup is restored already.
    type: str
    default: ''
  data: {description: The data directory to restore into., type: path, required: true}
  owner: {description: Owner of the restored store., type: str, default: root}
  accept_loss: {description: "Restore a damaged backup, and lose the messages in its damaged parts.", type: bool, default: false}
  state:
    description:
      - C(restored) writes the backup into I(data).
      - C(allowed) only checks whether the backup may be restored there, and fails if not.
      - C(inspected) only reports whether I(data) has a store, and from which backup it was restored.
    type: str
    choices: [restored, allowed, inspected]
    default: restored
  patience: {description: Seconds without any progress after which the module fails., type: int, default: 600}
  resume: {description: Internal; the action plugin that shows the progress passes its state between calls in it., type: dict}
"""

EXAMPLES = r"""
- name: Restore a store
  broker_trio.cluster.rmq_restore:
    folder: /var/backups/broker-trio/broker-a
    data: /var/lib/broker-trio/broker-a-1
    owner: broker-trio
"""

RETURN = r"""
end:
  description: Where the restored log ends.
  returned: when a backup was given
  type: int
already:
  description: Whether this backup was restored there before.
  returned: unless I(state=inspected)
  type: bool
has_store:
  description: Whether a store is there.
  returned: with I(state=inspected)
  type: bool
backup:
  description: The backup that this store names as its origin, or nothing.
  returned: with I(state=inspected)
  type: str
"""

import os
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_backup_command import find_command, read_result, run_step
from ..module_utils.rmq_cli import PROGRAM
from ..module_utils.rmq_jobs import run_program
from ..module_utils.rmq_restored import find_obstacle, is_restored, read_marker
from ..module_utils.rmq_waiting import RESUME, Wait


def restore(module):
    """Restore the backup unless that is done, and end the module."""
    params = module.params
    wait = Wait(module)
    if "command" not in wait.state:
        wait.state["command"] = find_command(module)
    words = ["backup", "restore", os.path.abspath(params["folder"]), "--to", params["data"]]
    words += ["--owner", params["owner"], "--json"]
    if params["accept_loss"]:
        words.append("--accept-loss")
    done = run_program(wait, [*wait.state["command"], *words])
    result = read_result(module, done["rc"], done["stdout"], done["stderr"])
    changed = result["changed"]
    module.exit_json(changed=changed, already=not changed, end=result["backup"]["end"])


def judge(module):
    """Say what a restore would do, and end the module. It writes nothing.

    With `folder` the backup is verified first; with the state `allowed`, damage in it is no error.
    Without `folder`, only `digest` identifies the backup. The data directory then decides:

        it has this backup's store   `already` is true
        it has any other store       the module fails
        it has no store              `allowed` passes, and `restored` reports a change in check
                                     mode; a real restore gets here only without `folder`, and fails
    """
    params = module.params
    data = Path(params["data"])
    digest = params["digest"]
    end = 0
    if params["folder"]:
        accept_loss = params["accept_loss"] or params["state"] == "allowed"
        request = {"state": "verified", "folder": params["folder"], "accept_loss": accept_loss}
        backup = run_step(module, request)
        digest = backup["digest"]
        end = backup["manifest"]["end"]
    already = is_restored(data, digest)
    obstacle = find_obstacle(data)
    if obstacle and not already:
        module.fail_json(msg=obstacle)
    changed = params["state"] == "restored" and not already
    if changed and not module.check_mode:
        module.fail_json(msg="a restore needs the backup's directory in folder")
    module.exit_json(changed=changed, already=already, end=end)


def main():
    os.umask(0o022)  # sudo keeps the umask of the ssh user
    module = AnsibleModule(
        argument_spec={
            "program": {"type": "str", "default": PROGRAM},
            "folder": {"type": "path", "default": ""},
            "digest": {"type": "str", "default": ""},
            "data": {"type": "path", "required": True},
            "owner": {"type": "str", "default": "root"},
            "accept_loss": {"type": "bool", "default": False},
            "state": {
                "type": "str",
                "choices": ["restored", "allowed", "inspected"],
                "default": "restored",
            },
            "patience": {"type": "int", "default": 600},
            **RESUME,
        },
        supports_check_mode=True,
    )
    params = module.params
    data = Path(params["data"])
    if params["state"] == "inspected":
        has_store = bool(find_obstacle(data))
        backup = read_marker(data).get("backup", "") if has_store else ""
        module.exit_json(changed=False, has_store=has_store, backup=backup)
    if params["state"] == "restored" and params["folder"] and not module.check_mode:
        restore(module)
    else:
        judge(module)


if __name__ == "__main__":
    main()
