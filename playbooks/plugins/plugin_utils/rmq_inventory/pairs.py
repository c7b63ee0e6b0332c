"""Judges the output of `pair status` for the playbooks backup, restore, switchover and failback.

The hosts may run an older release. So the playbooks take only the servers' statuses from that
output, as a `PairView`, and the controller's own broker_trio package judges them. In a view,
`witnesses` are the nameservers. Each keeps the pair's *epoch record*, which names its master.

A *pair* is a master broker and its slave, and `broker-trio pair status --json` prints what both and
the nameservers report. A replica's name, such as broker-a/1, is its `label`. `verdict(view)` gives
the master and an instruction for the operator (`todo` below), with a `text`, a `command` and
`is_slave_in_sync`. `instances` are the inventory's brokers, each a dict with its broker `name`, its
`id` (broker_id), its `replica` name, its `address` and its `host`.
"""

import json
from collections.abc import Sequence
from typing import Any

import msgspec

from broker_trio.client.admin.pairs import stores
from broker_trio.client.admin.pairs.report import read_view
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView, kept_of, label, label_of_peer
from broker_trio.model.pair import MASTER_STATES, PairState

from .instances import HostVars, Instance, all_instances
from .messages import playbook_command
from .operations import TaskResult


def parsed(text: str) -> dict[str, Any]:
    """The document that a command printed; empty if it printed none."""
    try:
        found = json.loads(text)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def view_of(text: str, pair: str, instances: Sequence[Instance] = ()) -> PairView:
    """The view that `pair status --json` printed, with the hosts of the inventory's `instances`.

    Without such output it is a view in which no server has responded, and `silent` says why.
    """
    hosts = {each["replica"]: each["host"] for each in instances}
    try:
        return read_view(text.encode(), hosts)  # msgspec refuses Ansible's own type of string
    except msgspec.DecodeError as error:
        why = f"its output cannot be read: {error}" if text else "it printed nothing"
        return PairView(pair, {}, {}, {"pair status": why}, 0, hosts=hosts)


def view_in(result: TaskResult, instances: Sequence[Instance]) -> PairView:
    """Return the view in one result of tasks/ask_pairs.yml, whose `pair_name` names the pair."""
    return view_of(result.get("stdout", ""), result["pair_name"], instances)


def source_of(view: PairView, wanted: str) -> dict[str, str]:
    """The replica that a backup copies: `wanted`, or else the slave of a healthy pair."""
    pair = view.broker_name
    todo = verdict(view).instruction
    named = {label(each): each for each in view.replicas.values()}
    slaves = sorted(name for name, each in named.items() if each.state == PairState.SLAVE)
    if wanted and wanted not in named:
        problem = f"{wanted} does not answer; answered: {', '.join(sorted(named))}"
    elif not wanted and not (todo.is_slave_in_sync and slaves):
        problem = f"{pair} is not healthy: {todo.text}; "
        problem += f"-e backup_from={pair}/N copies one replica anyway"
    else:
        replica = wanted or slaves[0]
        return {"replica": replica, "address": named[replica].address, "problem": ""}
    return {"replica": wanted, "address": "", "problem": problem}


def backup_sources(
    results: Sequence[TaskResult], hostvars: HostVars, brokers: Sequence[str], wanted: str = ""
) -> dict[str, dict[str, str]]:
    """Choose the replica that backup.yml copies: {broker name: {"replica", "address", "problem"}}.

    Each of `results` has the status of the broker `backup_name`. `brokers` are the hosts of that
    group, and `wanted` is a replica that the operator has named.
    """
    found = {}
    for each in results:
        name = each["backup_name"]
        mine = [i for i in all_instances(hostvars, brokers) if i["name"] == name]
        if len(mine) == 1:
            found[name] = {**{k: mine[0][k] for k in ("replica", "address")}, "problem": ""}
            continue
        mine_wanted = wanted if wanted.rpartition("/")[0] == name else ""
        found[name] = source_of(view_of(each.get("stdout") or "", name, mine), mine_wanted)
    return found


def restore_loss(verified: TaskResult) -> dict[str, Any]:
    """Summarize the check of a backup before a restore, by the result of `verify --dir`.

    It returns `is_checked`, `is_damaged`, `lines` for people, and `good_end`, the log offset at
    which the last good record ends. If the command printed no report, the backup counts as
    unchecked and not as damaged, and there is no `good_end`.
    """
    found = parsed(verified.get("stdout") or "")
    errors = [
        line
        for line in (verified.get("stderr") or "").splitlines()
        if line.lower().startswith("error: ")
    ]
    if not found:
        last = (verified.get("stderr") or "").strip().rpartition("\n")[2]
        why = " ".join(errors) or last or verified.get("msg", "no output")
        lines = [f"the backup's records were not checked: {why}"]
        return {"is_checked": False, "is_damaged": False, "lines": lines}
    return {
        "is_checked": True,
        "is_damaged": not found["ok"],
        "lines": [*found["lines"], *(line.removeprefix("error: ") for line in errors)],
        "good_end": found["end"] if found["ok"] else found["good_end"],
    }


def master_state(text: str, replica: str) -> str:
    """Say whether a restored replica has become the master, by the output of `pair status`.

    The result is "own" if it has. It is "other" if the nameservers' epoch records name another
    store as the master, so that the replica must be promoted. It is "" while neither is known, and
    tasks/start_restored.yml then polls again.
    """
    view = view_of(text, replica.rpartition("/")[0])
    mine = next((each for each in view.replicas.values() if label(each) == replica), None)
    if mine is None:
        return ""
    if mine.state in MASTER_STATES:
        return "own"
    masters = {each.record.master for each in view.witnesses.values() if each.record}
    return "other" if masters and kept_of(mine).store_id not in masters else ""


def switchover_masters(text: str, pair: str, instances: Sequence[Instance] = ()) -> dict[str, str]:
    """Return the old and the new master of a switchover, a planned swap of the roles.

    `from` and `to` are their replica names. `old` and `new` add their hosts, for messages.
    """
    view = view_of(text, pair, instances)
    master = view.last_master
    old, new = (label(master), label_of_peer(master)) if master else (f"{pair}/1", f"{pair}/2")
    return {"from": old, "to": new, "old": view.locate(old), "new": view.locate(new)}


def failback_plan(
    results: Sequence[TaskResult], instances: Sequence[Instance]
) -> dict[str, list[Any]]:
    """Plan failback.yml, which makes the replica with broker_id 0 the master of each pair again.

    It returns the `switchovers` to do, and in `obstacles` a line for each pair that cannot switch.
    `results` are those of tasks/ask_pairs.yml.
    """
    switchovers = []
    obstacles = []
    for result in results:
        name = result["pair_name"]
        view = view_in(result, instances)
        master, _, todo = verdict(view)
        (wanted,) = (each for each in instances if each["name"] == name and each["id"] == 0)
        to = wanted["replica"]
        if master == to:
            continue
        if master and todo.is_slave_in_sync:
            switchovers.append(
                {"from": master, "to": to, "host": wanted["host"], "new": view.locate(to)}
            )
        else:
            # The pair cannot switch now. With a master, its slave must first rejoin and catch up.
            # Without one, the verdict's own command comes first.
            rejoin = f"{playbook_command('rejoin')} -e pair={name}"
            command = rejoin if master else todo.command or playbook_command("status")
            obstacles.append(
                f"{view.locate(to)} cannot become the master: {todo.text}. Next: {command}"
            )
    return {"switchovers": switchovers, "obstacles": obstacles}


def has_epoch_record(text: str) -> bool:
    """Whether any nameserver has an epoch record of this broker name."""
    return stores.has_epoch_record(view_of(text, ""))
