"""The ways in which an operator confirms a loss whose count was shown, and no greater one.

Each is a `Way`: it plans, lets `meanwhile` happen, and confirms. `--yes` alone is none of them,
because it accepts any loss.
"""

import json
import re
import shlex
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import click
import yaml

from broker_trio.cli.common import applying, confirmation
from broker_trio.ops.actions.apply.plans import Plan, refuse_losses
from playbooks.plugins.plugin_utils.failover_steps import fail_over
from tests.guards.stage import (
    MASTER,
    SINGLE,
    SLAVE,
    Stage,
    Step,
    address_of,
    list_running,
    write_settings,
)
from tests.unit.cli.small_segments import SEGMENT
from tests.unit.client.admin.cluster import Running
from tests.unit.console.served import served
from tests.unit.playbooks.ansible_programs import ansible
from tests.unit.playbooks.modules import OnCluster, holdings_of, run
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters, tree

PLENTY = 1_000  # more unread messages than any test has
NOTHING_CHANGED = (3, 4)  # the exit codes that say so


class Outcome(NamedTuple):
    """`claims_no_change` is true if the operator is told that the action was refused."""

    is_done: bool
    claims_no_change: bool
    text: str


Way = Callable[[Stage, Step | None], Outcome]


def _run_command(stage: Stage, *words: str) -> Outcome:
    result = stage.run(*words, "--timeout", str(stage.timeout_s), code=None)
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    assert result.exit_code != 2, result.output
    return Outcome(result.exit_code == 0, result.exit_code in NOTHING_CHANGED, result.output)


@dataclass(frozen=True)
class AtPrompt:
    """A command at a terminal, where the operator types yes."""

    line: str

    def __call__(self, stage: Stage, meanwhile: Step | None) -> Outcome:
        def confirm(*_args: object, **_named: object) -> bool:
            if meanwhile is not None:
                stage.do(meanwhile)
            return True

        with (
            mock.patch.object(confirmation, "at_terminal", return_value=True),
            mock.patch.object(click, "confirm", confirm),
        ):
            return _run_command(stage, *shlex.split(self.line))


@dataclass(frozen=True)
class WithLimit:
    """A command in a script, with --yes and --max-unread: the one that its refusal advises."""

    line: str

    def __call__(self, stage: Stage, meanwhile: Step | None) -> Outcome:
        words = shlex.split(self.line)
        if meanwhile is None:
            return _run_command(stage, *words, "--yes", "--max-unread", str(PLENTY))
        advice = stage.run(*words, code=3).stderr.rpartition(" next: broker-trio ")[2]
        stage.do(meanwhile)
        return _run_command(stage, *shlex.split(advice))


@dataclass(frozen=True)
class InConsole:
    """An action of the console, whose plan the visitor confirms."""

    action: str
    fields: dict[str, str] = field(default_factory=dict)

    def __call__(self, stage: Stage, meanwhile: Step | None) -> Outcome:
        async def visit(cluster: Running) -> Outcome:
            async with served(cluster.rocketmq, timeout_s=stage.timeout_s) as web:
                page = await web.plan(self.action, **self.fields)
                if page.path.startswith("/changes/"):
                    if meanwhile is not None:
                        await meanwhile(cluster)
                    page = await web.confirm(page)
            assert "has a defect" not in page.text
            is_done = "note ok" in page.html
            return Outcome(is_done, not page.path.startswith("/changes/"), page.text)

        return stage.do(visit)


def list_backup_words(directory: Path) -> list[str]:
    """Return the command that backs up broker-a, and keeps only that backup."""
    config = directory / "broker.toml"
    config.write_text(
        f'listen = "{address_of(SINGLE)}"\ndata = "{directory / SINGLE}"\n'
        f"[store]\ncommit_log_segment_bytes = {SEGMENT}\nmessage_size_max = {SEGMENT // 4}\n"
        "reserve_bytes = 1024\n"
    )
    return ["backup", "take", f"--config={config}", f"--to={directory / 'backups'}", "--keep=1"]


def replace_backup(stage: Stage, meanwhile: Step | None) -> Outcome:
    assert meanwhile is None
    return _run_command(stage, *list_backup_words(stage.directory))


# -- playbooks ------------------------------------------------------------------------------------


class OnStage(OnCluster):
    """A module on a host of the stage. Its `unit` is the name of a machine."""

    cluster: Stage

    def run_command(self, command: list[str], data: str | None = None) -> tuple[int, str, str]:
        stage = self.cluster
        if command[0] == "systemctl":
            return (0 if command[-1] in stage.do(_list_machines) else 3), "", ""
        words = [*command[1:-3], "--timeout", str(stage.timeout_s), "--json"]
        result = stage.run(*words, stdin=data, code=None)
        return result.exit_code, result.stdout, result.stderr


async def _list_machines(cluster: Running) -> list[str]:
    return list(list_running(cluster.rocketmq))


def _run_module(stage: Stage, module: str, **params: Any) -> dict[str, Any]:
    return run(module, OnStage(stage, **params))


def _judge(result: dict[str, Any]) -> Outcome:
    has_failed = bool(result.get("failed"))
    return Outcome(not has_failed, has_failed and not result.get("changed"), result.get("msg", ""))


def declare(module: str, **params: Any) -> Way:
    """A module that accepts no loss. The plan is a run in check mode."""

    def way(stage: Stage, meanwhile: Step | None) -> Outcome:
        if meanwhile is not None:
            assert "failed" not in _run_module(stage, module, check_mode=True, **params)
            stage.do(meanwhile)
        return _judge(_run_module(stage, module, **params))

    return way


def apply_file(kind: str, **entry: Any) -> Way:
    """`topic apply` or `group apply`, with an entry that accepts no loss.

    The command plans by itself, so `meanwhile` comes between its count and its change.
    """

    def way(stage: Stage, meanwhile: Step | None) -> Outcome:
        def refuse_then_wait(plan: Plan, *, yes: bool) -> None:
            refuse_losses(plan, yes=yes)
            if meanwhile is not None:
                stage.do(meanwhile)

        path = stage.directory / "entries.json"
        path.write_text(json.dumps([entry]))
        with mock.patch.object(applying, "refuse_losses", refuse_then_wait):
            return _run_command(stage, kind, "apply", str(path))

    return way


def declare_entry(kind: str, **entry: Any) -> Way:
    return declare("rmq_apply", kind=kind, entries=[entry])


def declare_with_limit(**entry: Any) -> Way:
    """A topic of topics.yml, with the `max_unread` that the refusal of a first run names."""

    def way(stage: Stage, meanwhile: Step | None) -> Outcome:
        apply = partial(_run_module, stage, "rmq_apply", kind="topic")
        limit = PLENTY
        if meanwhile is not None:
            limit = int(re.findall(r"max_unread: (\d+)", apply(entries=[entry])["msg"])[-1])
            stage.do(meanwhile)
        return _judge(apply(entries=[entry | {"max_unread": limit}]))

    return way


def configure(store: str) -> Way:
    """The tasks of the role broker, with a limit that just covers the two oldest messages."""
    content = f"[store]\n{store}\n"

    def way(stage: Stage, meanwhile: Step | None) -> Outcome:
        path = stage.directory / "broker.toml"
        path.write_text("")
        compared = {}
        for name in (MASTER, SLAVE):
            compared[name] = _run_module(
                stage, "rmq_settings", state="compared", address=address_of(name), unit=name,
                path=str(path), content=content, max_unread=2,
            )  # fmt: skip
            if compared[name].get("failed"):
                return _judge(compared[name])
        if uncounted := filters().uncounted_deletions(list(compared.values())):
            return Outcome(False, True, "; ".join(uncounted))
        if meanwhile is not None:
            stage.do(meanwhile)
        stage.do(partial(write_both_files, text=content))
        for name, result in compared.items():
            reloaded = _run_module(
                stage, "rmq_settings", state="reloaded", address=address_of(name),
                changes=result["changes"], allowed_unread=result["allowed_unread"],
            )  # fmt: skip
            if reloaded.get("failed"):
                break
        return _judge(reloaded)

    return way


async def write_both_files(cluster: Running, text: str) -> None:
    for name in list_running(cluster.rocketmq):
        write_settings(cluster, name, text)


def decommission(stage: Stage, meanwhile: Step | None) -> Outcome:
    """The playbook's first and last count of broker-b, whose messages of audit are given up."""
    count = partial(_run_module, stage, "rmq_command", **holdings_of(MASTER, "audit"))
    if meanwhile is not None:
        assert count()["remaining"] == []
        stage.do(meanwhile)
    last = count()
    remaining = last.get("remaining")
    return _judge({**last, "failed": True, "msg": remaining} if remaining else last)


def fail_over_to_slave(stage: Stage, meanwhile: Step | None) -> Outcome:
    addresses = [address_of(MASTER), address_of(SLAVE)]
    options = {"pair": MASTER, "addresses": addresses, "to": f"{MASTER}/2"}

    def run_step(**more: str) -> dict[str, Any]:
        if more["step"] == "promote" and meanwhile is not None:
            stage.do(meanwhile)
        return _run_module(stage, "rmq_failover", **options | more)

    return _judge(fail_over(run_step, options, is_dry=False))


def restore(stage: Stage, meanwhile: Step | None) -> Outcome:
    """The tasks with which restore.yml looks for another broker of the name, run by Ansible."""
    assert meanwhile is None
    tasks = [task for play in tree(PLAYBOOKS / "restore.yml") for task in play.get("tasks", [])]
    checks = [task for task in tasks if "restore_others" in json.dumps(task)]
    variables = {
        "pair": "broker-c",
        "pair_members": [],
        "broker_program": sys.executable.rpartition("/")[0] + "/broker-trio",
        "nameserver_addresses": [stage.nameservers],
        "ansible_python_interpreter": sys.executable,
    }
    play = {"hosts": "all", "connection": "local", "gather_facts": False, "vars": variables}
    playbook = stage.directory / "check.yml"
    playbook.write_text(yaml.safe_dump([{**play, "tasks": checks}]))
    inventory = stage.directory / "hosts.ini"
    inventory.write_text("[nameservers]\nlocalhost\n")
    done = ansible("ansible-playbook", "-i", str(inventory), str(playbook))
    assert done.returncode in {0, 2}, done.stderr
    return Outcome(done.returncode == 0, done.returncode == 2, done.stdout)
