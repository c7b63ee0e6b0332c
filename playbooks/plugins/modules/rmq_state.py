#!/usr/bin/python
"""Waits until a broker or nameserver serves, or until it is safe to stop it."""

DOCUMENTATION = r"""
module: rmq_state
short_description: Wait until a server is ready, or can be stopped safely
description:
  - Reads only. Queries the server's C(/readyz), every nameserver and, for a replica, C(pair status).
  - I(expect=serving) means that it is ready, registered at every nameserver, and that the slave of its pair is in sync.
  - I(expect=removable) means that the slave of its pair is in sync or, for one of several nameservers, that another is ready.
author: [broker_trio]
attributes:
  check_mode:
    support: full
    description: Checks once, and warns of what a real run would wait for.
  diff_mode: {support: none, description: Changes nothing.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  kind: {description: The kind of server., type: str, choices: [nameserver, broker], default: broker}
  address: {description: Its address as host:port., type: str, default: ''}
  http: {description: Its HTTP address as host:port; empty skips this check., type: str, default: ''}
  broker_name: {description: Name of the broker., type: str, default: ''}
  pair: {description: Whether it has a pair., type: bool, default: false}
  expect: {description: The condition to wait for., type: str, choices: [serving, removable, anything], default: serving}
  members:
    description: Several servers checked together; each is a dict of I(kind), I(address), I(http), I(broker_name), I(pair).
    type: list
    elements: dict
    default: []
  all_nameservers: {description: False is content with a majority of the nameservers., type: bool, default: true}
  timeout: {description: Seconds to wait for it., type: int, default: 90}
  advice: {description: What to add to the error after the timeout., type: str, default: ''}
"""

EXAMPLES = r"""
- name: Wait until the server is ready again
  broker_trio.cluster.rmq_state:
    nameservers: [10.0.0.1:9876]
    address: 10.0.0.4:10911
    http: 10.0.0.4:10913
    broker_name: broker-a
    pair: true
"""

RETURN = r"""
missing:
  description: A sentence for each condition that does not hold.
  returned: always
  type: list
role:
  description: master or slave as of now; empty if it is unknown.
  returned: always
  type: str
roles:
  description: The same of each of I(members), by address.
  returned: always
  type: dict
waited:
  description: Seconds until it held.
  returned: always
  type: float
"""

import json
import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli
from ..module_utils.rmq_pairs import is_ok, master_of, named
from ..module_utils.rmq_secured import get_page

POLL_S = 0.5
SILENCES = ("timed out", "no answer within")  # where a server is down, the kernel refuses at once
FIREWALL = (
    "a server that does not answer at all may be behind a firewall: check `nft list table inet "
    "broker_trio` and the provider's firewall; docs/operating/ports.md lists the required "
    "connections"
)


def readiness(http):
    """Why /readyz fails; empty when it is ready."""
    try:
        status, body = get_page(http, "readyz", timeout=5)
    except OSError as error:
        return ["%s does not answer: %s" % (http, error)]
    if status == 200:
        return []
    try:
        return ["%s is not ready: %s" % (http, ", ".join(json.loads(body)["reasons"]))]
    except (ValueError, KeyError):
        return ["%s is not ready: status %s" % (http, status)]


class Inspection:
    """Asks once about one server, and collects the unmet conditions and its current role."""

    def __init__(self, params, cli):
        self.params = params
        self.cli = cli
        self.missing = []
        self.role = ""
        self.seen = {}

    def all(self):
        if self.params["http"] and self.params["expect"] == "serving":
            self.missing += readiness(self.params["http"])
        if not self.missing:
            (self.nameserver if self.params["kind"] == "nameserver" else self.broker)()
        return self

    def nameserver(self):
        """A nameserver serves if it has all routes of the others. It may stop if another one serves."""
        result = self.cli.ask_once("cluster", "nameservers")
        rows = (result.data or {}).get("nameservers", [])
        self.seen = {row["nameserver"]: row for row in rows}
        serving = {name for name, row in self.seen.items() if "error" not in row}
        if self.params["expect"] == "removable":
            if not serving - {self.params["address"]} and len(self.params["nameservers"]) > 1:
                self.missing.append("no other nameserver is ready: clients would find no broker")
            return
        own = self.seen.get(
            self.params["address"], {"error": result.problem or "no server answered"}
        )
        if "error" in own:
            self.missing.append("%s: %s" % (self.params["address"], own["error"]))
        elif own["missing"]:
            self.missing.append("%s shows %s" % (self.params["address"], "; ".join(own["missing"])))

    def broker(self):
        if self.params["expect"] == "serving":
            for nameserver in self.needed_nameservers():
                self.registered(nameserver)
        if self.params["pair"]:
            self.in_pair()
        else:
            self.role = "master"

    def needed_nameservers(self):
        """All nameservers, or those that respond if a majority is enough and they are one."""
        every = self.params["nameservers"]
        if self.params["all_nameservers"]:
            return every
        answering = [
            each
            for each in every
            if not self.cli.ask_once("cluster", "list", nameservers=[each]).code
        ]
        return answering if len(answering) > len(every) // 2 else every

    def registered(self, nameserver):
        address = self.params["address"]
        result = self.cli.ask_once("cluster", "list", nameservers=[nameserver])
        rows = (result.data or {}).get("brokers", [])
        mine = next((row for row in rows if row["address"] == address), None)
        refuses = "%s refuses sends: %s" % (address, (mine or {}).get("refuses"))
        if result.code:
            self.missing.append("%s: %s" % (nameserver, result.problem))
        elif mine is None:
            self.missing.append("%s does not show %s" % (nameserver, address))
        elif mine.get("refuses") and refuses not in self.missing:  # once, not by each nameserver
            self.missing.append(refuses)

    def in_pair(self):
        pair = self.params["broker_name"]
        result = self.cli.ask_once("pair", "status", pair)
        if result.code or not result.data:
            self.missing.append("pair %s: %s" % (pair, result.problem))
            return
        self.seen = result.data
        if not is_ok(result.data):
            self.missing.append("pair %s: %s" % (pair, result.data["instruction"]["text"]))
        for name, status in named(result.data, pair).items():
            if status["address"] == self.params["address"]:
                self.role = "master" if name == master_of(result.data, pair) else "slave"


def members_of(params):
    """The servers to ask about: those of `members`, or the one that the parameters name."""
    common = {"kind": "broker", "address": "", "http": "", "broker_name": "", "pair": False}
    return [{**params, **common, **each} for each in params["members"]] or [params]


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "kind": {"type": "str", "choices": ["nameserver", "broker"], "default": "broker"},
            "address": {"type": "str", "default": ""},
            "http": {"type": "str", "default": ""},
            "broker_name": {"type": "str", "default": ""},
            "pair": {"type": "bool", "default": False},
            "members": {"type": "list", "elements": "dict", "default": []},
            "expect": {
                "type": "str",
                "choices": ["serving", "removable", "anything"],
                "default": "serving",
            },
            "all_nameservers": {"type": "bool", "default": True},
            "timeout": {"type": "int", "default": 90},
            "advice": {"type": "str", "default": ""},
        },
        required_one_of=[["address", "members"]],
        supports_check_mode=True,
    )
    cli = Cli(module)
    began = time.monotonic()
    result = {"missing": ["not installed yet"], "role": "", "roles": {}, "waited": 0.0, "seen": {}}
    if not cli.is_installed:
        module.exit_json(changed=False, **result)
    members = members_of(module.params)
    while True:
        cli.forget()
        inspections = [Inspection(each, cli).all() for each in members]
        missing = [text for inspection in inspections for text in inspection.missing]
        waited = round(time.monotonic() - began, 2)
        roles = {inspection.params["address"]: inspection.role for inspection in inspections}
        result = {"missing": missing, "role": inspections[0].role, "roles": roles, "waited": waited}
        result["seen"] = inspections[0].seen
        if module.check_mode and missing and module.params["expect"] != "anything":
            module.warn("a run would wait for: %s" % "; ".join(sorted(set(missing))))
        if not missing or module.check_mode or module.params["expect"] == "anything":
            module.exit_json(changed=False, **result)
        if waited >= module.params["timeout"]:
            text = "%s not %s after %d s: %s"
            words = (", ".join(roles), module.params["expect"], waited)
            advice = [module.params["advice"]] if module.params["advice"] else []
            if any(silence in each for each in missing for silence in SILENCES):
                advice.append(FIREWALL)
            msg = text % (*words, "; ".join(sorted(set(missing)) + advice))
            module.fail_json(msg=msg, **result)
        time.sleep(POLL_S)


if __name__ == "__main__":
    main()
