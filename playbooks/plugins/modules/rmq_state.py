#!/usr/bin/python
"""Waits until a broker or nameserver serves, or until it is safe to stop it.

Rolling restarts call it around each server: with `removable` before they stop it, and with
`serving` before they go on to the next.

Each poll makes an `Inspection` of each server, from the output of the installed `broker-trio`:
`pair status` for a replica of a pair, and `cluster nameservers` for a nameserver. Only with
`expect=serving` does it first read the server's `/readyz` page, and check that a broker is
registered at the nameservers.

The module fails when nothing has progressed for `patience` seconds. During long work it exits from
time to time to show the progress, and the action rmq_progress runs it again.
"""

DOCUMENTATION = r"""
module: rmq_state
short_description: Wait until a server is ready, or can be stopped safely
description:
  - Reads only. Queries C(pair status) for a replica of a pair, and C(cluster nameservers) for a nameserver.
  - Only with I(expect=serving), also checks the server's C(/readyz) and a broker's registration at the nameservers.
  - Waits for as long as a recovery or a slave's copy progresses, and shows that progress.
author: [broker_trio]
attributes:
  check_mode:
    support: full
    description: Checks once, and warns of what a real run would wait for.
  diff_mode: {support: none, description: Changes nothing.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  kind: {description: The kind of server. A proxy is checked only by I(http)., type: str, choices: [nameserver, broker, proxy], default: broker}
  address: {description: The server's address as host:port., type: str, default: ''}
  http: {description: The server's HTTP address as host:port; empty skips the check of C(/readyz)., type: str, default: ''}
  broker_name: {description: Name of the broker., type: str, default: ''}
  pair: {description: Whether the broker belongs to a master/slave pair., type: bool, default: false}
  peers:
    description:
      - Addresses of the broker's other replicas as host:port, for planned work.
      - With two of them, the module also waits for a learner that can step in, except before the learner itself is stopped.
    type: list
    elements: str
    default: []
  expect:
    description:
      - C(serving) waits until the server is ready. A broker must also be registered at the nameservers, with its pair's
        slave in sync.
      - C(removable) waits until the pair's slave is in sync or, for one of several nameservers, until another one is
        ready.
      - C(anything) reports the present state without waiting.
    type: str
    choices: [serving, removable, anything]
    default: serving
  members:
    description: Several servers checked together; each is a dict of I(kind), I(address), I(http), I(broker_name), I(pair), I(peers).
    type: list
    elements: dict
    default: []
  all_nameservers:
    description:
      - Whether every nameserver must show the broker. If false, those that respond are enough, provided that they are a
        majority.
    type: bool
    default: true
  with_records: {description: Whether every nameserver must have the epoch records of the pairs., type: bool, default: false}
  timeout: {description: Seconds to wait in all; it replaces I(patience)., type: int}
  advice: {description: What to add to the error after the timeout., type: str, default: ''}
  patience: {description: Seconds without any progress after which the module fails., type: int, default: 90}
  resume: {description: Internal; the action plugin that shows the progress passes its state between calls in it., type: dict}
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
causes:
  description: A code for each sentence of I(missing), such as C(no_response) or C(pair).
  returned: always
  type: list
role:
  description: master, slave or learner as of now; empty if it is unknown.
  returned: always
  type: str
slave:
  description: NAME/ID of the pair's slave; empty if it is unknown.
  returned: if the host has the command
  type: str
roles:
  description: The role of each of I(members), by address.
  returned: always
  type: dict
waited:
  description: Seconds that the module has waited.
  returned: always
  type: float
"""

import socket
import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.common.text.formatters import bytes_to_human

from ..module_utils import rmq_unmet as unmet
from ..module_utils.rmq_cli import OPTIONS, Cli
from ..module_utils.rmq_pairs import (
    has_nameserver_timed_out,
    has_pair_timed_out,
    is_in_sync,
    learner_problem,
    named,
    role_of,
    slave_of,
)
from ..module_utils.rmq_waiting import RESUME, Wait, read_readiness

POLL_S = 0.5
LONG_WORK_S = 30
LONG_WORK_POLL_S = 5  # Each poll starts several commands, which take CPU time from the work.
FIREWALL = (
    "a server that does not answer at all may be behind a firewall: check `nft list table inet "
    "broker_trio` and the provider's firewall; docs/operating/ports.md lists the required "
    "connections"
)


class Inspection:
    """Asks once about one server, and collects the unmet conditions and its current role."""

    def __init__(self, params, cli, wait):
        self.params = params
        self.cli = cli
        self.wait = wait
        self.progress = {}  # a line for each server that has long work
        self.missing = []
        self.causes = []
        self.has_timed_out = False  # Where a server is only down, its kernel refuses at once.
        self.role = ""
        self.slave = ""
        self.seen = {}  # the pair's status, or the row of each nameserver

    def add(self, cause, text):
        self.causes.append(cause)
        self.missing.append(text)

    def suspects_firewall(self):
        """Whether a server has timed out instead of refusing, which suggests a firewall.

        `cluster list` does not say how a nameserver failed, so this runs `cluster nameservers`.
        """
        if unmet.NAMESERVER not in self.causes:
            return self.has_timed_out
        rows = (self.cli.ask_once("cluster", "nameservers").data or {}).get("nameservers", [])
        if self.params["kind"] == "nameserver":
            rows = [row for row in rows if row["nameserver"] == self.params["address"]]
        return self.has_timed_out or any(map(has_nameserver_timed_out, rows))

    def all(self):
        if self.params["http"] and self.params["expect"] == "serving":
            self.check_readiness(self.params["http"])
        if not self.missing and self.params["kind"] != "proxy":
            (self.nameserver if self.params["kind"] == "nameserver" else self.broker)()
        return self

    def check_readiness(self, http):
        try:
            problem, recovery = read_readiness(http, self.wait)
        except OSError as error:
            self.add(unmet.NO_RESPONSE, "%s does not answer: %s" % (http, error))
            self.has_timed_out = isinstance(error, (TimeoutError, socket.timeout))
            return
        if recovery:
            self.progress[http] = recovery
        if problem:
            self.add(unmet.NOT_READY, problem)

    def nameserver(self):
        """Check that a nameserver has all routes or, before its stop, that another one serves."""
        result = self.cli.ask_once("cluster", "nameservers")
        rows = (result.data or {}).get("nameservers", [])
        self.seen = {row["nameserver"]: row for row in rows}
        serving = {name for name, row in self.seen.items() if "error" not in row}
        if self.params["expect"] == "removable":
            if not serving - {self.params["address"]} and len(self.params["nameservers"]) > 1:
                self.add(unmet.ROUTES, "no other nameserver is ready: clients would find no broker")
            return
        own = self.seen.get(
            self.params["address"], {"error": result.problem or "no server answered"}
        )
        if "error" in own:
            self.add(unmet.NAMESERVER, "%s: %s" % (self.params["address"], own["error"]))
        elif own["missing"]:  # routes that only other nameservers have
            self.add(
                unmet.ROUTES, "%s shows %s" % (self.params["address"], "; ".join(own["missing"]))
            )

    def broker(self):
        if self.params["expect"] == "serving":
            for nameserver in self.needed_nameservers():
                self.registered(nameserver)
        if self.params["pair"]:
            self.in_pair()
        else:
            self.role = "master"

    def needed_nameservers(self):
        """List the nameservers that must show the broker.

        Without `all_nameservers`, those that respond are enough if they are a majority.
        """
        every = self.params["nameservers"]
        if self.params["all_nameservers"]:
            return every
        responding = [
            each
            for each in every
            if not self.cli.ask_once("cluster", "list", nameservers=[each]).code
        ]
        return responding if len(responding) > len(every) // 2 else every

    def registered(self, nameserver):
        """Check that this nameserver responds and lists the broker, and that it accepts sends."""
        address = self.params["address"]
        result = self.cli.ask_once("cluster", "list", nameservers=[nameserver])
        rows = (result.data or {}).get("brokers", [])
        mine = next((row for row in rows if row["address"] == address), None)
        refuses = "%s refuses sends: %s" % (address, (mine or {}).get("refuses"))
        if result.code:
            self.add(unmet.NAMESERVER, "%s: %s" % (nameserver, result.problem))
        elif mine is None:
            self.add(unmet.ROUTES, "%s does not show %s" % (nameserver, address))
        elif mine.get("refuses") and refuses not in self.missing:  # once, not by each nameserver
            self.add(unmet.REFUSES_SENDS, refuses)

    def in_pair(self):
        pair = self.params["broker_name"]
        result = self.cli.ask_once("pair", "status", pair)
        if not result.has_report:
            self.add(unmet.PAIR, "pair %s: %s" % (pair, result.problem))
            return
        self.seen = result.data
        self.slave = slave_of(result.data, pair)
        if not is_in_sync(result.data):
            self.add(unmet.PAIR, "pair %s: %s" % (pair, result.data["instruction"]["text"]))
            self.has_timed_out = has_pair_timed_out(result.data)
        for name, status in named(result.data, pair).items():
            self.measure_copies(pair, status)
            if status["address"] == self.params["address"]:
                self.role = role_of(result.data, pair, name)
        for address in self.params["nameservers"] if self.params["with_records"] else []:
            if result.data["witnesses"].get(address, {"forgot": True})["forgot"]:
                self.add(unmet.PAIR, "%s lacks the epoch record of %s" % (address, pair))
        if self.params["peers"]:
            self.check_third_replica(pair, result.data)

    def check_third_replica(self, pair, status):
        """Check that planned work keeps two copies."""
        addresses = [self.params["address"], *self.params["peers"]]
        is_stopping = self.params["expect"] == "removable"
        problem = learner_problem(status, pair, addresses)
        if problem and not (is_stopping and self.role == "learner"):
            self.add(unmet.PAIR, "pair %s: no learner could step in: %s" % (pair, problem))

    def measure_copies(self, pair, status):
        """Note each slave's progress from the master's lags."""
        for lag in status.get("slaves", []):
            if lag["bytes"] and not lag["in_sync"]:
                slave = "%s/%d" % (pair, lag["replica_id"])
                time_left = self.wait.measure(slave, lag["bytes"])
                rest = bytes_to_human(lag["bytes"])
                self.progress[slave] = "%s copies the log: %s to go, %s" % (slave, rest, time_left)


def members_of(params):
    """The servers to ask about: those of `members`, or the one that the parameters name."""
    common = {"kind": "broker", "address": "", "http": "", "broker_name": "", "pair": False}
    return [{**params, **common, **each} for each in params["members"]] or [params]


def list_progress(inspections):
    """Return the lines of progress, one per slave although both replicas report its copy."""
    lines = {}
    for inspection in inspections:
        lines.update(inspection.progress)
    return sorted(lines.values())


def list_index_work(inspections):
    """Describe key indexes that are still being built. They are shown, but not waited for."""
    work = [each for inspection in inspections for each in inspection.seen.get("work", [])]
    return sorted({each["text"] for each in work if each["kind"] == "key_index"})


def is_over(params, wait):
    if params.get("timeout") is None:
        return wait.stalled_s >= params["patience"]
    return wait.waited_s >= params["timeout"]


def explain_failure(params, wait, result, inspections):
    progress = list_progress(inspections)
    parts = sorted(set(result["missing"])) + progress
    if progress:
        if params.get("timeout") is None:
            parts.append("no progress for %d s" % wait.stalled_s)
        else:
            parts.append("the timeout does not stop that work")
        parts.append("next: sudo broker-trio doctor --host, on that replica's host")
    if params["advice"]:
        parts.append(params["advice"])
    if any(inspection.suspects_firewall() for inspection in inspections):
        parts.append(FIREWALL)
    words = (", ".join(result["roles"]), params["expect"], result["waited"], "; ".join(parts))
    return "%s not %s after %d s: %s" % words


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "kind": {
                "type": "str",
                "choices": ["nameserver", "broker", "proxy"],
                "default": "broker",
            },
            "address": {"type": "str", "default": ""},
            "http": {"type": "str", "default": ""},
            "broker_name": {"type": "str", "default": ""},
            "pair": {"type": "bool", "default": False},
            "peers": {"type": "list", "elements": "str", "default": []},
            "members": {"type": "list", "elements": "dict", "default": []},
            "expect": {
                "type": "str",
                "choices": ["serving", "removable", "anything"],
                "default": "serving",
            },
            "all_nameservers": {"type": "bool", "default": True},
            "with_records": {"type": "bool", "default": False},
            "timeout": {"type": "int"},
            "advice": {"type": "str", "default": ""},
            "patience": {"type": "int", "default": 90},
            **RESUME,
        },
        required_one_of=[["address", "members"]],
        supports_check_mode=True,
    )
    cli = Cli(module)
    wait = Wait(module)
    result = {"missing": ["not installed yet"], "role": "", "roles": {}, "waited": 0.0, "seen": {}}
    if not cli.is_installed:
        module.exit_json(changed=False, causes=[unmet.NOT_INSTALLED], **result)
    members = members_of(module.params)
    while True:
        cli.forget()
        inspections = [Inspection(each, cli, wait).all() for each in members]
        missing = [text for inspection in inspections for text in inspection.missing]
        waited = round(wait.waited_s, 2)
        roles = {inspection.params["address"]: inspection.role for inspection in inspections}
        result = {"missing": missing, "role": inspections[0].role, "roles": roles, "waited": waited}
        result["causes"] = [cause for inspection in inspections for cause in inspection.causes]
        result["seen"] = inspections[0].seen
        result["slave"] = inspections[0].slave
        if module.check_mode and missing and module.params["expect"] != "anything":
            module.warn("a run would wait for: %s" % "; ".join(sorted(set(missing))))
        if not missing or module.check_mode or module.params["expect"] == "anything":
            module.exit_json(changed=False, progress=list_index_work(inspections), **result)
        progress = list_progress(inspections)
        if is_over(module.params, wait):
            text = explain_failure(module.params, wait, result, inspections)
            module.fail_json(msg=text, **result)
        wait.report(progress)
        time.sleep(LONG_WORK_POLL_S if progress and waited > LONG_WORK_S else POLL_S)


if __name__ == "__main__":
    main()
