#!/usr/bin/python
"""Applies a broker's retention, disk limits and quotas without a restart.

These three are the live settings. Stricter values can delete unread messages, so a playbook calls
the module twice: `compared` before it writes the new file, to count that loss, and `reloaded`
afterwards.

Both steps run `broker-trio cluster config`. Its comparison has, for each replica, the `changes`, and a
`refusal` if the file is invalid. `losses` are sentences on what
would be deleted, and `unread` is the number of those messages.
"""

DOCUMENTATION = r"""
module: rmq_settings
short_description: Compare a running broker with its next settings file, or have it reload that file
description:
  - I(state=compared) comes before the file is written, so that no later start applies a file that was refused.
    If the file would delete unread messages, it fails, unless I(max_unread) or I(delete_unread) accepts that.
    It also fails if the broker would refuse the file.
  - A broker that is stopped or does not respond is not compared. A start applies its file.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: "Compares, and reloads nothing."}
  diff_mode: {support: full, description: The values in force and those of the file.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  address: {description: The replica's host:port., type: str, required: true}
  state:
    description:
      - C(compared) reports what I(content) would change in the running broker, and checks whether that deletes unread
        messages.
      - C(reloaded) has the broker apply its file without a restart. Use it after the file is written.
    type: str
    choices: [compared, reloaded]
    required: true
  unit: {description: "With I(state=compared), the broker's systemd unit, which shows whether it runs.", type: str, default: ''}
  path: {description: "With I(state=compared), the settings file that the broker has now.", type: path, default: ''}
  content: {description: "With I(state=compared), the text of the new settings file.", type: str, default: ''}
  delete_unread:
    description: With I(state=compared), accept that the new settings delete any number of unread messages.
    type: bool
    default: false
  max_unread:
    description:
      - With I(state=compared), accept the deletion of up to this many unread messages, and fail beyond it.
    type: int
    default: 0
  allowed_unread:
    description:
      - With I(state=reloaded), the most unread messages that may be deleted, as the comparison has returned it.
      - 0 allows no loss. If omitted, any loss is allowed.
    type: int
  must_compare:
    description: With I(state=compared), fail instead of warning if a running broker does not respond.
    type: bool
    default: false
  changes:
    description:
      - With I(state=reloaded), the changes that the comparison has returned. Check mode shows them as its diff.
    type: list
    elements: dict
    default: []
"""

EXAMPLES = r"""
- name: Compare the running broker with its settings
  broker_trio.cluster.rmq_settings:
    nameservers: [10.0.0.1:9876]
    address: 10.0.0.2:10911
    state: compared
    unit: broker-trio-broker@broker-a-1.service
    content: "[store]\nretention_hours = 48\n"
"""

RETURN = r"""
changes:
  description: The key of each live setting that differs, with its value before and after.
  returned: success
  type: list
allowed_unread:
  description: The most unread messages that the reload may delete.
  returned: when compared, unless any loss is accepted
  type: int
uncounted:
  description: The reason, and the section store of both files, for the filter uncounted_deletions.
  returned: when a broker that has a file was not compared, unless any loss is accepted
  type: dict
"""

import re
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

REFUSED = 3
GROWN = (
    "the loss has grown since it was counted, so the settings were not applied: %s. "
    "A restart would apply them: run this again, with the earlier settings or to see the new count"
)
STORE_SECTION = re.compile(r"^\[store\]$.*?(?=^\[|\Z)", re.MULTILINE | re.DOTALL)


def compare(module: AnsibleModule, cli: Cli) -> dict[str, Any]:
    """Compare the running broker with its new file, and fail if that file must not be written.

    A broker that is stopped or silent is not compared, and its restart applies the file.
    The module fails if the broker would refuse the file, or if `find_refusal` objects to a loss of
    unread messages. An accepted loss is a warning.

    If the loss is limited, `allowed_unread` carries the limit to the reload, which counts again.
    It is 0 if no loss was found now.
    """
    params = module.params
    address = params["address"]
    if not cli.is_installed or module.run_command(["systemctl", "is-active", params["unit"]])[0]:
        return report_uncounted(params, "it is not running")
    result = cli.ask("cluster", "config", address, "--compare", "-", stdin=params["content"])
    if result.code:
        # The broker runs, but gave no comparison. This run may be what fixes it, so that is an
        # error only with `must_compare`, which the playbook drift sets.
        problem = "the settings in force on %s were not compared: %s" % (address, result.problem)
        if params["must_compare"]:
            cli.fail(problem)
        module.warn(problem)
        return report_uncounted(params, result.problem)
    preview = result.data["replicas"][address]
    if preview["refusal"]:
        cli.fail("%s refuses these settings: %s" % (address, preview["refusal"]), rc=REFUSED)
    compared = {"changes": preview["changes"]}
    losses = result.data["losses"]
    if losses:
        text = "with %s, %s" % (describe_changes(preview["changes"]), "; ".join(losses))
        refusal = find_refusal(module, cli, preview["changes"], result.data["unread"])
        if refusal:
            cli.fail("%s: %s" % (text, refusal), rc=REFUSED)
        module.warn(text)
    if not params["delete_unread"]:
        compared["allowed_unread"] = params["max_unread"] if losses else 0
    return compared


def find_refusal(
    module: AnsibleModule, cli: Cli, changes: list[dict[str, str]], unread: int
) -> str:
    """Say why a loss stops the run and how to accept it, or return "" to let the run go on."""
    params = module.params
    limit = params["max_unread"]
    if params["delete_unread"] or (limit and unread <= limit):
        return ""
    accept = (
        "accept this loss with -e broker_max_unread=%d, or accept any loss with "
        "-e broker_delete_unread=true" % unread
    )
    if limit:
        return "broker_max_unread=%d does not cover that, so %s" % (limit, accept)
    if undone := list_undone_keys(module, cli, changes):
        return "this undoes a change made at run time, so put %s into the inventory, or %s" % (
            ", ".join(undone),
            accept,
        )
    return "no broker's settings were changed. Let the groups catch up, or " + accept


def report_uncounted(params: dict[str, Any], reason: str) -> dict[str, Any]:
    """Build the result for a broker whose loss could not be counted.

    It has only the section `[store]` of the old and new file, since others may hold secrets.
    """
    result = {"changes": []}
    path = Path(params["path"])
    if params["delete_unread"] or not path.is_file():
        return result
    texts = {"before": path.read_text(errors="replace"), "after": params["content"]}
    sections = {key: "".join(STORE_SECTION.findall(text)) for key, text in texts.items()}
    return {**result, "uncounted": {"address": params["address"], "reason": reason, **sections}}


def list_undone_keys(module: AnsibleModule, cli: Cli, changes: list[dict[str, str]]) -> list[str]:
    """List the settings that were changed at run time, and that the new file would change back.

    For example, an operator raises the retention with `cluster config` but not in the inventory.
    The settings are listed only if undoing them deletes messages.
    """
    address = module.params["address"]
    present = cli.must("cluster", "config", address, "--compare", module.params["path"])
    if not present["losses"]:
        return []
    changed_live = {change["key"] for change in present["replicas"][address]["changes"]}
    return [change["key"] for change in changes if change["key"] in changed_live]


def describe_changes(changes: list[dict[str, str]]) -> str:
    return ", ".join("%(key)s from %(before)s to %(after)s" % change for change in changes)


def reload_file(module: AnsibleModule, cli: Cli) -> dict[str, Any]:
    """Have the broker reload its file, unless that now loses more than `allowed_unread`."""
    address = module.params["address"]
    changes = module.params["changes"]
    if not module.check_mode:
        words = ["cluster", "config", address, "--reload"]
        limit = module.params["allowed_unread"]
        if limit is None:
            words += ["--yes"]
        elif limit:
            words += ["--yes", "--max-unread", str(limit)]
        result = cli.ask(*words)
        if result.code == REFUSED:
            cli.fail(GROWN % result.problem, rc=REFUSED)
        changes = cli.checked(result, words)["replicas"][address]["changes"]
    diff = {
        "before_header": "in force on %s" % address,
        "after_header": "the inventory",
        "before": "".join("%(key)s = %(before)s\n" % change for change in changes),
        "after": "".join("%(key)s = %(after)s\n" % change for change in changes),
    }
    return {"changed": bool(changes), "changes": changes, "diff": diff}


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "address": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["compared", "reloaded"], "required": True},
            "unit": {"type": "str", "default": ""},
            "path": {"type": "path", "default": ""},
            "content": {"type": "str", "default": ""},
            "delete_unread": {"type": "bool", "default": False},
            "max_unread": {"type": "int", "default": 0},
            "allowed_unread": {"type": "int"},
            "must_compare": {"type": "bool", "default": False},
            "changes": {"type": "list", "elements": "dict", "default": []},
        },
        supports_check_mode=True,
    )
    step = compare if module.params["state"] == "compared" else reload_file
    module.exit_json(**step(module, Cli(module)))


if __name__ == "__main__":
    main()
