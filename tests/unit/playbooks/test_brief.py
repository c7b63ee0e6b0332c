"""Every playbook of ours prints a line for each stage, and still all that an operator must read."""

import json
import re
import shutil
import sys
import types
from pathlib import Path
from typing import Any

import pytest
import yaml

from broker_trio.ops.install.collection import COLLECTION_PATH, write_collection
from broker_trio.ops.security.inventory import secure_inventory
from tests.unit.playbooks.collection import BOOKS, NO_SSH, name_of, play
from tests.unit.playbooks.options import list_reached
from tests.unit.playbooks.playbooks import PLAY_FILES, PLAYBOOK_FILES, PLAYBOOKS, ROOT
from tests.unit.playbooks.progress_screen import Run, progress

STAGE = re.compile(r" ?\d+:\d\d  Stage")


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Begins a run of a playbook's file with these options, and a play of it."""

    def begin(playbook: Path, *, skips: bool = False, **options: bool) -> Run:
        monkeypatch.setattr(progress.context, "CLIARGS", {"args": [str(playbook)], **options})
        monkeypatch.setattr(progress.Default, "v2_playbook_on_start", lambda *_: None)
        for name in ("_handle_warnings_and_exception", "_clean_results"):
            monkeypatch.setattr(progress.CallbackModule, name, lambda *_: None)
        run = Run(skips=skips)
        run.callback.v2_playbook_on_start(None)
        run.play("Stage", playbook.parent)
        return run

    return begin


def after_stage(run: Run) -> list[str]:
    assert STAGE.fullmatch(run.screen.lines[0]), run.screen.lines
    return [line.removeprefix(progress.INDENT) for line in run.screen.lines[1:]]


@pytest.mark.parametrize("options", [{}, {"check": True}, {"check": True, "diff": True}], ids=str)
def test_no_playbook_lists_tasks_that_change_nothing(start: Any, options: dict[str, bool]) -> None:
    """The playbooks are found by their files, so a new one is among them."""
    for playbook in BOOKS:
        run = start(playbook, **options)
        run.begins("Read", "broker_trio.cluster.rmq_state")
        run.callback.v2_runner_on_ok(run.result(msg="not for people"))
        assert after_stage(run) == [], playbook


@pytest.mark.parametrize("failures", [{}, {"a0": 1}], ids=["passes", "fails"])
def test_every_playbook_that_fails_says_what_it_has_changed(
    start: Any, failures: dict[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A drill has its verdict instead."""
    monkeypatch.setattr(progress.Default, "v2_playbook_on_stats", lambda *_: None)
    said = [
        "before it failed, this run made changes, which stay:",
        "    Drain: a0",
        "to finish it: fix the cause, and run it again",
        "to undo it: broker-trio cluster undrain a",
    ]
    for playbook in (each for each in BOOKS if each.parent.name != "drills"):
        run = start(playbook)
        run.begins("Drain")
        undo = ["broker-trio cluster undrain a"]
        run.callback.v2_runner_on_ok(run.result(changed=True, undo=undo))
        run.begins("Read")
        run.callback.v2_runner_on_ok(run.result())
        run.callback.v2_playbook_on_stats(types.SimpleNamespace(failures=failures, dark={}))
        assert after_stage(run) == (said if failures else []), playbook


@pytest.mark.medium
def test_every_file_with_plays_is_beside_the_callbacks_or_imported_from_there() -> None:
    """Elsewhere a playbook would get Ansible's own output, and no lock."""
    files = [path for path in PLAYBOOKS.rglob("*.yml") if "\n  hosts: " in path.read_text()]
    assert len(files) > 30
    imported = set().union(*(list_reached(book.stem) for book in PLAYBOOK_FILES))
    assert set(PLAY_FILES) <= imported
    assert set(files) - set(BOOKS) - set(PLAY_FILES) == set()


def test_dry_run_names_the_changes_and_a_real_run_does_not(start: Any) -> None:
    for options, expected in (({"check": True}, ["TASK [Render]", "changed: [a0]"]), ({}, [])):
        run = start(PLAYBOOKS / "recover.yml", **options)
        run.begins("Render")
        run.does()
        assert after_stage(run) == expected


def test_verbose_run_and_an_operators_play_list_every_task(start: Any, tmp_path: Path) -> None:
    for run in (start(PLAYBOOKS / "recover.yml", skips=True), start(tmp_path / "site.yml")):
        run.begins("Read")
        run.callback.v2_runner_on_ok(run.result())
        assert run.screen.lines == ["PLAY [Stage]", "TASK [Read]", "ok: [a0]"]


def test_table_keeps_equal_lines_and_is_not_repeated_for_each_host(start: Any) -> None:
    run = start(PLAYBOOKS / "status.yml")
    run.begins("Show", "debug")
    table = ["a", "", "same", "", "same"]
    for _host in range(2):
        run.callback.v2_runner_on_ok(run.result(msg=table))
    assert after_stage(run) == table


def test_messages_of_a_loop_and_of_a_passed_check_are_shown(start: Any) -> None:
    run = start(PLAYBOOKS / "backup.yml")
    run.begins("Show", "debug", loop=["a"])
    run.callback.v2_runner_item_on_ok(run.result(msg="broker-a: log 0 to 9\nin /backups"))
    run.callback.v2_runner_on_ok(run.result(msg="All items completed", results=[{}]))
    run.begins("Check", "assert")
    run.callback.v2_runner_on_ok(run.result(msg="All assertions passed"))
    run.task.args = {"success_msg": "healthy"}
    run.callback.v2_runner_on_ok(run.result(msg="healthy"))
    assert after_stage(run) == ["broker-a: log 0 to 9", "in /backups", "healthy"]


@pytest.mark.parametrize(("is_dry", "expected"), [(False, ["rebooted a0"]), (True, [])])
def test_only_a_real_reboot_is_reported(start: Any, is_dry: bool, expected: list[str]) -> None:
    run = start(PLAYBOOKS / "patch.yml")
    run.begins("Reboot", "ansible.builtin.reboot")
    run.task.check_mode = is_dry
    run.does()
    assert after_stage(run) == expected


def test_host_that_is_left_out_is_named_once_with_the_cause(start: Any) -> None:
    run = start(PLAYBOOKS / "status.yml")
    run.begins("Ask")
    run.task.ignore_unreachable = True
    result = run.result(unreachable=True, msg="No route\nto host")
    run.callback.v2_runner_item_on_failed(result)
    run.callback.v2_runner_on_unreachable(result)
    assert after_stage(run) == ["UNREACHABLE [a0]: No route to host"]


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The installed collection, and beside it an inventory."""
    directory = tmp_path_factory.mktemp("installed")
    write_collection(ROOT, directory / COLLECTION_PATH)
    shutil.copytree(ROOT / "inventory/example", directory / "mine")
    secure_inventory(directory / "mine")
    return directory


@pytest.mark.slow
@pytest.mark.parametrize("name", ["recover", "status"])
def test_installed_playbook_begins_with_its_first_stage(installed: Path, name: str) -> None:
    """Nothing precedes it, such as a library's warning, and no ansible.cfg is needed."""
    playbook = name_of(PLAYBOOKS / f"{name}.yml")
    done = play(installed, installed / "mine/hosts.yml", playbook, *NO_SSH)
    assert re.match(r" \d:\d\d  \w", done.stdout), done.stdout
    assert ("ok: [" in done.stdout, "WARNING" in done.stdout) == (False, False), done.stdout
    assert "next: " not in done.stdout, "hosts that ssh does not reach are not known to be lost"


@pytest.mark.slow
def test_failure_in_our_play_has_its_own_name_after_an_operators_play(installed: Path) -> None:
    local = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    task = {"name": "Mine", "debug": {"msg": "hello"}}
    book = [
        {"hosts": "ns1", "gather_facts": False, "vars": local, "tasks": [task]},
        {"import_playbook": "broker_trio.cluster.drift"},
    ]
    (installed / "own.yml").write_text(yaml.safe_dump(book))
    done = play(installed, installed / "mine/hosts.yml", str(installed / "own.yml"), *NO_SSH)
    assert re.findall(r"TASK \[(.*)\]", done.stdout) == ["Mine", "Fail unless this is a dry run"]
    assert re.search(r"(?m)^ \d:\d\d  Begin the comparison$", done.stdout), done.stdout


@pytest.mark.slow
def test_a_refusal_is_printed_as_lines_with_the_changes_before_it(
    installed: Path, tmp_path: Path
) -> None:
    """With the real Ansible, and a program that degrades but refuses to switch over."""
    program = tmp_path / "broker-trio"
    program.write_text(
        '#!/bin/sh\n[ "$1" = degrade ] && echo \'{"verdict": "done"}\' && exit\n'
        'echo \'{"verdict": "refused"}\'; printf "error: no slave\\n next: wait" >&2; exit 3\n'
    )
    program.chmod(0o755)
    common = {"nameservers": ["127.0.0.1:1"], "program": str(program)}
    degrade = common | {"verb": "degrade", "replicas": ["{{ item }}"]}
    switch = common | {"verb": "switchover", "replicas": ["a/1", "a/2"]}
    tasks = [
        {"name": "Degrade", "broker_trio.cluster.rmq_pair": degrade, "loop": ["a/1"]},
        {"name": "Switch over", "broker_trio.cluster.rmq_pair": switch},
    ]
    local = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    book = [{"hosts": "ns1", "gather_facts": False, "vars": local, "tasks": tasks}]
    (ours,) = installed.rglob("failover.yml")
    ours.with_name("refusing.yml").write_text(yaml.safe_dump(book))
    done = play(installed, installed / "mine/hosts.yml", "broker_trio.cluster.refusing", *NO_SSH)
    assert "error: no slave\n     next: wait\n" in done.stdout, done.stdout
    assert "{" not in done.stdout
    assert done.stdout.splitlines()[-3:] == [
        "    Degrade: a/1",
        "to finish it: fix the cause, and run it again",
        "to undo it: broker-trio undegrade a/1",
    ]


@pytest.mark.slow
def test_refusal_to_delete_unread_messages_is_printed_once(installed: Path, tmp_path: Path) -> None:
    change = {"key": "store.retention_hours", "before": "72", "after": "1"}
    preview = {"refusal": "", "changes": [change], "needs_restart": False}
    losses = ["a/1 would delete 7 messages"]
    compared = {"replicas": {"10.0.0.2:10911": preview}, "losses": losses, "unread": 7}
    for name, output in (("broker-trio", json.dumps(compared)), ("systemctl", "active")):
        (tmp_path / name).write_text(f"#!/bin/sh\necho '{output}'\n")
        (tmp_path / name).chmod(0o755)
    options = {"nameservers": ["127.0.0.1:1"], "program": str(tmp_path / "broker-trio")}
    options |= {"address": "10.0.0.2:10911", "state": "compared", "max_unread": "1"}
    task = {"name": "Count", "broker_trio.cluster.rmq_settings": options, "loop": ["a/1"]}
    local = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    book = {"hosts": "ns1", "gather_facts": False, "vars": local, "tasks": [task]}
    book["environment"] = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    (ours,) = installed.rglob("failover.yml")
    ours.with_name("deleting.yml").write_text(yaml.safe_dump([book]))
    done = play(installed, installed / "mine/hosts.yml", "broker_trio.cluster.deleting", *NO_SSH)
    assert done.stdout.count("would delete 7 messages") == 1, done.stdout
    assert "{" not in done.stdout
