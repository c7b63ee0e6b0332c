"""Makes the decisions of the playbooks backup, restore, switchover and failback, as filters.

    backup       `backup_sources`       which replica to copy
    restore      `restore_loss`         whether the backup is damaged, by the output of `verify`
                 `master_state`         whether the restored replica must be promoted
                 `has_epoch_record`     the same for a dry run
    switchover   `switchover_masters`   the old and the new master
    failback     `failback_plan`        which pairs to switch back

All but `restore_loss` read the output of `broker-trio pair status --json`, which has what both
replicas and the nameservers report. The hosts may run another release. So only the servers'
statuses are taken from that output, as a `PairView`, and the controller's own broker_trio package
judges them.

A store is known by a random store id. The nameservers keep each pair's
epoch record, which names the master by its store id.

`verdict(view)` gives three things: the master's name, the pair's problem, and an instruction for
the operator (`todo` below). That has a `text` and a `command`, and `is_slave_in_sync` says whether
there is a master with an in-sync slave, so that planned work may go on.

`instances` are the inventory's brokers. A replica's name (`label`) ends in its broker_id plus one,
so broker_id 0 is broker-a/1.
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
        # No replica and no nameserver has a status, `silent` has the reason, and 0 is the number of
        # nameservers.
        return PairView(pair, {}, {}, {"pair status": why}, 0, hosts=hosts)


def view_in(result: TaskResult, instances: Sequence[Instance]) -> PairView:
    """Return the view in one result of `pair status`, whose `pair_name` names the pair."""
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

    Each of `results` has the status of the broker `backup_name`. `brokers` are the hosts of the
    inventory's group "brokers", and `wanted` is a replica that the operator has named.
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
    """Say what a restore would lose to damage in the backup, by the result of `verify --dir`.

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
    store as the master. After a restore that is a store which was lost, so the restored replica
    cannot lead until the playbook promotes it. Neither can it with "none": the nameservers do not
    know the pair, and only broker_id 0 would create it. The result is "" while none of these is
    known, and tasks/start_restored.yml then polls again.
    """
    view = view_of(text, replica.rpartition("/")[0])
    mine = next((each for each in view.replicas.values() if label(each) == replica), None)
    if mine is None:
        return ""
    if mine.state in MASTER_STATES:
        return "own"
    if mine.replica_id > 1 and stores.is_unknown_to_nameservers(view):
        return "none"
    masters = {each.record.master for each in view.nameservers.values() if each.record}
    # `kept_of` gives the state that a replica keeps on disk, which includes its store id.
    return "other" if masters and kept_of(mine).store_id not in masters else ""


def switchover_masters(
    text: str, pair: str, instances: Sequence[Instance] = (), to: str = ""
) -> dict[str, str]:
    """Return the old and the new master of a switchover, a planned swap of the roles.

    `text` is the status before the switchover. `from` and `to` are the replica names, and `old` and
    `new` add their hosts, for messages. The new master is the slave, unless `to` names a replica.

    If no replica reports that it is the master (`last_master`), the result is from the lowest id
    to the next. That guess is safe, because `broker-trio switchover` checks the roles itself
    before it acts.
    """
    view = view_of(text, pair, instances)
    master = view.last_master
    if master:
        old, new = label(master), label_of_peer(master)
    else:
        listed = sorted(each["replica"] for each in instances if each["name"] == pair)
        old, new = listed[:2] if len(listed) > 1 else (f"{pair}/1", f"{pair}/2")
    if to == old:  # The command then finds that it is the master already, and changes nothing.
        old = new
    new = to or new
    return {"from": old, "to": new, "old": view.locate(old), "new": view.locate(new)}


def failback_plan(
    results: Sequence[TaskResult], instances: Sequence[Instance], named: str = ""
) -> dict[str, list[Any]]:
    """Plan failback.yml, which makes the lowest broker_id the master of each pair again.

    It returns the `switchovers` to do, and in `obstacles` a line for each pair that cannot switch.
    `results` are those of `pair status`. `named` is a replica that is to lead its pair instead.
    """
    switchovers = []
    obstacles = []
    for result in results:
        name = result["pair_name"]
        view = view_in(result, instances)
        master, _, todo = verdict(view)
        replicas = [each for each in instances if each["name"] == name]
        wanted = min(replicas, key=lambda each: (each["replica"] != named, each["id"]))
        to = wanted["replica"]
        if master == to:
            continue
        if master and todo.is_slave_in_sync and not _is_unready_learner(view, to):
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


def _is_unready_learner(view: PairView, replica: str) -> bool:
    master = view.master
    return bool(master and master.learner_problem and replica != label_of_peer(master))


def has_epoch_record(text: str) -> bool:
    """Return whether any nameserver has an epoch record of the pair whose status `text` is.

    A dry run of the restore starts no replica, so `master_state` cannot decide. If there is such a
    record, tasks/start_restored.yml reports that a real run would promote the restored replica.
    """
    # `view_of` needs the pair's name only to label a view of unreadable output.
    return stores.has_epoch_record(view_of(text, ""))
