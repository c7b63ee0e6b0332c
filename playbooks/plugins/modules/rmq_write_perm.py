#!/usr/bin/python
"""Opens a broker for producers at every nameserver, or drains it.

A drained broker is read-only in the routes that nameservers give to clients. So producers move to
other brokers, while consumers read what is left. The playbook decommission drains a broker before
it removes it. Each nameserver has its own routes, so each is read and changed separately.
"""

DOCUMENTATION = r"""
module: rmq_write_perm
short_description: Drain or open a broker for writes at every nameserver
description:
  - Changes only nameservers that show another permission.
  - Producers notice a drain only when they next ask for routes, so the module then waits until messages stop arriving.
  - A broker that registers a change of its topics is open again. Run the module again before you stop the broker.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would change and waits for nothing.}
  diff_mode: {support: full, description: Shows the permission at each nameserver before and after.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  broker_name: {description: Name of the broker., type: str, required: true}
  state:
    description:
      - C(drained) takes the broker out of producers' routes, while consumers still read from it. C(open) puts it back.
    type: str
    choices: [open, drained]
    default: open
  quiet_for:
    description: With I(state=drained), wait until the broker has got no message for this many seconds; 0 does not wait.
    type: int
    default: 5
  move_keys:
    description:
      - Run the command once for all nameservers, even if each shows the wanted permission, so that the broker's ordering keys move too.
      - That is refused while keys have unread messages.
    type: bool
    default: false
  even_with_messages: {description: With I(move_keys) move them even if later messages may overtake unread ones., type: bool, default: false}
  timeout: {description: Seconds after which the module fails if the drained broker still gets messages., type: int, default: 90}
"""

EXAMPLES = r"""
- name: Take broker-a out of the write path
  broker_trio.cluster.rmq_write_perm:
    nameservers: [10.0.0.1:9876, 10.0.0.2:9876]
    broker_name: broker-a
    state: drained
"""

RETURN = r"""
before:
  description: Permission at each nameserver when the module started.
  returned: always
  type: dict
  sample: {"10.0.0.1:9876": "rw"}
waited:
  description: Seconds that it waited.
  returned: when state is drained
  type: float
undo:
  description: The commands that reverse the change. A playbook that fails later shows them.
  returned: success
  type: list
  elements: str
"""

import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

POLL_S = 1.0
PERMS = {"open": "rw", "drained": "r"}
UNKNOWN = "unknown"


def shown(cli, name):
    """Return the broker's permission at each nameserver, such as "rw".

    It is read from the route of a topic that every broker has, which is named like the broker.
    """
    found = {}
    for address in cli.module.params["nameservers"]:
        result = cli.ask("topic", "route", name, nameservers=[address])
        rows = (result.data or {}).get("brokers", []) if not result.code else []
        perms = [row["perm"] for row in rows if row["name"] == name]
        found[address] = "".join(c for c in "rw" if c in perms[0]) if perms else UNKNOWN
    return found


def quiet(cli, name, quiet_for, timeout):
    """Wait for `quiet_for` seconds without a send. Return the time taken, or None on a timeout."""
    began = moved = time.monotonic()
    puts = None
    while True:
        reported = (cli.must("cluster", "info", name) or {}).get("msgPutTotalTodayNow")
        now = time.monotonic()
        if reported != puts:
            puts = reported
            moved = now
        if now - moved >= quiet_for:
            return round(now - began, 1)
        if now - began >= timeout:
            return None
        time.sleep(POLL_S)


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "broker_name": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["open", "drained"], "default": "open"},
            "quiet_for": {"type": "int", "default": 5},
            "timeout": {"type": "int", "default": 90},
            "move_keys": {"type": "bool", "default": False},
            "even_with_messages": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    params = module.params
    cli = Cli(module)
    name = params["broker_name"]
    want = PERMS[params["state"]]
    if module.check_mode and not cli.is_installed:
        module.exit_json(changed=False, before={})
    before = shown(cli, name)
    silent = sorted(address for address, perm in before.items() if perm == UNKNOWN)
    if silent:
        text = (
            "%s is not shown by %s: a drain must apply at every nameserver; "
            "run ansible-playbook -i INVENTORY broker_trio.cluster.status"
        )
        cli.fail(text % (name, ", ".join(silent)), before=before)
    wrong = sorted(address for address, perm in before.items() if perm != want)
    result = {
        "changed": bool(wrong),
        "before": before,
        "diff": {"before": before, "after": dict.fromkeys(before, want)},
    }
    verb = "drain" if params["state"] == "drained" else "undrain"
    if params["move_keys"]:
        cli.change(params["even_with_messages"], "cluster", verb, name)
    if module.check_mode:
        module.exit_json(**result)
    for address in [] if params["move_keys"] else wrong:
        cli.must("cluster", verb, name, nameservers=[address])
    if params["state"] == "drained" and params["quiet_for"]:
        result["waited"] = quiet(cli, name, params["quiet_for"], params["timeout"])
        if result["waited"] is None:
            text = "%s is drained at every nameserver and still gets messages after %d s: a producer keeps its route; cluster info %s"
            cli.fail(text % (name, params["timeout"], name), **result)
    module.exit_json(undo=cli.undo, **result)


if __name__ == "__main__":
    main()
