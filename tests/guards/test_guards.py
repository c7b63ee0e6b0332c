"""A safety check that cannot count refuses, and a refusal has changed nothing.

That holds for every command, playbook and console action that deletes, skips or accepts a loss.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest

from broker_trio.cli.main import cli
from broker_trio.client.admin.loss import pending, settings, space
from broker_trio.console.pages.actions import ACTIONS
from broker_trio.console.site import PAGES, WITHOUT_SESSION
from broker_trio.ops.connection import default_nameservers
from tests.docs.commands_page import commands
from tests.guards.exceptions import BY_IMPORT, LOSES_NOTHING, TESTED_ELSEWHERE
from tests.guards.stage import Stage, open_stage, read_state, thaw
from tests.guards.table import GUARDED, SLAVE_AWAY, Guarded
from tests.guards.ways import WithLimit
from tests.speed import slowness
from tests.unit.client.admin.cluster import Running
from tests.unit.playbooks.playbooks import PLAYBOOK_FILES, PLAYBOOKS, ROOT, tree

COMMANDS = {name: one for name, one in commands(cli) if not isinstance(one, click.Group)}
PATIENCE_S = 0.5  # with a frozen server


def list_subjects() -> set[str]:
    routes = [route for route in (*PAGES, *WITHOUT_SESSION) if not route.startswith("GET ")]
    folders = {path.parent.name for path in PLAYBOOKS.glob("*/*.yml") if _has_plays(path)}
    return {
        *COMMANDS,
        *(f"console {name}" for name in (*ACTIONS, *routes)),
        *(path.name for path in PLAYBOOK_FILES),
        *(f"{name}/" for name in folders - {"playbooks"}),  # That one links to the playbooks.
    }


def _has_plays(path: Path) -> bool:
    content = tree(path)
    return isinstance(content, list) and any("hosts" in one for one in content)


def test_every_command_playbook_and_console_action_is_guarded_or_has_a_reason() -> None:
    listed = [*{one.subject for one in GUARDED}, *LOSES_NOTHING, *BY_IMPORT, *TESTED_ELSEWHERE]
    assert sorted(listed) == sorted(list_subjects())


def test_every_command_with_a_limit_of_unread_messages_is_run_with_it() -> None:
    limited = {
        name for name, one in COMMANDS.items() if any(p.name == "max_unread" for p in one.params)
    }
    assert limited == {one.subject for one in GUARDED if isinstance(one.way, WithLimit)}


def test_reasons_name_only_imports_and_tests_that_exist() -> None:
    for name, imported in BY_IMPORT.items():
        plays = tree(PLAYBOOKS / name)
        assert imported in [play.get("ansible.builtin.import_playbook") for play in plays]
    for _, test in TESTED_ELSEWHERE.values():
        path, _, function = test.partition("::")
        assert f"def {function}(" in (ROOT / "tests" / path).read_text()


@pytest.fixture
def stage(action: Guarded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stage]:
    monkeypatch.setattr(default_nameservers, "DIRECTORY", tmp_path / "etc")
    # A count of a large store gets 30 s more than other requests.
    monkeypatch.setattr(pending, "READING_S", 0.0)
    monkeypatch.setattr(settings, "COUNTING_S", 0.0)
    monkeypatch.setattr(space, "COUNTING_S", 0.0)
    with open_stage(tmp_path, on_disk=action.on_disk) as running:
        for step in action.prepare:
            running.do(step)
        yield running


def list_changes(stage: Stage, before: dict[str, Any]) -> dict[str, Any]:
    stage.do(thaw)
    after = stage.do(read_state)
    return {key: (before[key], after[key]) for key in after if before[key] != after[key]}


def for_each(actions: list[Guarded]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("action", actions, ids=lambda action: action.name)


@pytest.mark.slow
@for_each(GUARDED)
def test_action_is_carried_out_if_its_loss_is_counted(stage: Stage, action: Guarded) -> None:
    """Otherwise the refusals below would prove nothing."""
    before = stage.do(read_state)
    outcome = action.way(stage, None)
    assert outcome.is_done, outcome.text
    assert action.only_checks or list_changes(stage, before)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "fault"),
    [
        pytest.param(one, fault, id=f"{one.name}, {fault}")
        for one in GUARDED
        for fault in one.faults
    ],
)
def test_action_that_cannot_count_changes_nothing(
    stage: Stage, action: Guarded, fault: str
) -> None:
    stage.do(action.faults[fault])
    stage.timeout_s = PATIENCE_S * slowness()
    before = stage.do(read_state)
    outcome = action.way(stage, None)
    assert not outcome.is_done, outcome.text
    assert outcome.claims_no_change, outcome.text
    assert list_changes(stage, before) == {}, outcome.text


@pytest.mark.slow
@for_each(
    [
        one
        for one in GUARDED
        if not (isinstance(one.way, WithLimit) or SLAVE_AWAY.keys() <= one.faults.keys())
    ]
)
def test_refusal_without_the_slave_has_changed_nothing(stage: Stage, action: Guarded) -> None:
    """The master can count. But it confirms no change, so an action may end half done."""
    for step in SLAVE_AWAY.values():
        stage.do(step)
    stage.timeout_s = 5 * slowness()
    before = stage.do(read_state)
    outcome = action.way(stage, None)
    assert not (outcome.claims_no_change and list_changes(stage, before)), outcome.text


@pytest.mark.slow
@for_each([one for one in GUARDED if one.grow is not None])
def test_action_loses_no_more_than_its_plan_has_shown(stage: Stage, action: Guarded) -> None:
    grown = []

    async def grow(cluster: Running) -> None:
        await action.grow(cluster)
        grown.append(await read_state(cluster))

    outcome = action.way(stage, grow)
    assert grown, f"it has made no plan: {outcome.text}"
    if outcome.is_done and action.is_spared is not None:
        assert stage.do(action.is_spared), outcome.text
    else:
        assert not outcome.is_done, outcome.text
        assert list_changes(stage, grown[0]) == {}, outcome.text
