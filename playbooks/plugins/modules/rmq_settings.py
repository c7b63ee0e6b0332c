#!/usr/bin/python
"""Applies a broker's retention, disk limits and quotas without a restart."""

DOCUMENTATION = r"""
module: rmq_settings
short_description: Compare a running broker with its next settings file, or have it reload that file
description:
  - I(state=compared) comes before the file is written, so that no later start applies a file that was refused.
    It warns of unread messages that the file would delete. It fails if they go because a change made at run time is undone,
    or if the broker would refuse the file.
  - A broker that is stopped, does not respond, or is older than 0.11.0 is not compared. A start applies its file.
  - I(state=reloaded) comes after the file is written.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Compares, and reloads nothing.}
  diff_mode: {support: full, description: The values in force and those of the file.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  address: {description: The replica's host:port., type: str, required: true}
  state: {description: The step., type: str, choices: [compared, reloaded], required: true}
  unit: {description: To compare; the broker's unit., type: str, default: ''}
  path: {description: To compare; the broker's present file., type: path, default: ''}
  content: {description: To compare; the text of the file., type: str, default: ''}
  delete_unread: {description: To compare; never fail for unread messages., type: bool, default: false}
  must_compare: {description: To compare; fail if a running broker does not respond., type: bool, default: false}
  changes: {description: To reload; what the comparison has returned., type: list, elements: dict, default: []}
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
is_live:
  description: Whether the broker has confirmed that the file needs no restart.
  returned: when compared
  type: bool
"""

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

USAGE = 2
NOT_COMPARED = {"changes": [], "is_live": False}


def compare(module: AnsibleModule, cli: Cli) -> dict[str, Any]:
    params = module.params
    address = params["address"]
    if not cli.is_installed or module.run_command(["systemctl", "is-active", params["unit"]])[0]:
        return NOT_COMPARED
    result = cli.ask("cluster", "config", address, "--compare", "-", stdin=params["content"])
    if result.code == USAGE:  # The running release lacks the option.
        return NOT_COMPARED
    if result.code:
        # This run may be what fixes the broker, so only the playbook drift stops here.
        problem = "the settings in force on %s were not compared: %s" % (address, result.problem)
        if params["must_compare"]:
            module.fail_json(msg=problem)
        if not (result.data or {}).get("too_old"):  # Its restart applies the file.
            module.warn(problem)
        return NOT_COMPARED
    preview = result.data["replicas"][address]
    if preview["refusal"]:
        module.fail_json(msg="%s refuses these settings: %s" % (address, preview["refusal"]))
    for loss in result.data["losses"]:
        text = "with %s, %s" % (describe_changes(preview["changes"]), loss)
        if not params["delete_unread"] and undoes_live_change(module, cli, preview["changes"]):
            advice = (
                "this undoes a change made at run time, so put that into the inventory, "
                "or accept the loss with -e broker_delete_unread=true"
            )
            module.fail_json(msg="%s: %s" % (text, advice))
        module.warn(text)
    return {"changes": preview["changes"], "is_live": not preview["needs_restart"]}


def undoes_live_change(module: AnsibleModule, cli: Cli, changes: list[dict[str, str]]) -> bool:
    """A loss that the inventory itself asks for is only a warning, as earlier releases went on."""
    address = module.params["address"]
    present = cli.must("cluster", "config", address, "--compare", module.params["path"])
    changed_live = {change["key"] for change in present["replicas"][address]["changes"]}
    return any(change["key"] in changed_live for change in changes)


def describe_changes(changes: list[dict[str, str]]) -> str:
    return ", ".join("%(key)s from %(before)s to %(after)s" % change for change in changes)


def reload_file(module: AnsibleModule, cli: Cli) -> dict[str, Any]:
    """The comparison has counted the loss already, and was allowed to go on."""
    address = module.params["address"]
    changes = module.params["changes"]
    if not module.check_mode:
        done = cli.must("cluster", "config", address, "--reload", "--yes")
        changes = done["replicas"][address]["changes"]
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
            "must_compare": {"type": "bool", "default": False},
            "changes": {"type": "list", "elements": "dict", "default": []},
        },
        supports_check_mode=True,
    )
    step = compare if module.params["state"] == "compared" else reload_file
    module.exit_json(**step(module, Cli(module)))


if __name__ == "__main__":
    main()
