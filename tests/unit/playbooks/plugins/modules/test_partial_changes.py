"""A module that fails after a change says what it has changed."""

import re

import pytest

from tests.unit.playbooks.modules import Played
from tests.unit.playbooks.playbooks import PLAYBOOKS, Ended, plugin

rmq_cli = plugin("module_utils/rmq_cli.py")
REFUSAL = (3, "", "error: no")


def fail_after(*words: str, response: tuple[int, str, str] = (0, "{}", "")) -> dict:
    played = Played({" ".join(words): response, "topic delete t": REFUSAL})
    cli = rmq_cli.Cli(played)
    cli.ask(*words)
    with pytest.raises(Ended):
        cli.must("topic", "delete", "t")
    return played.result


@pytest.mark.parametrize(
    ("line", "undo"),
    [
        ("fence a/1", "to undo it: broker-trio pair rejoin a/1"),
        ("switchover a/1 a/2", "to undo it: broker-trio switchover a/2 a/1"),
        ("cluster drain a", "to undo it: broker-trio cluster undrain a"),
        ("topic create list --queues 2", "with its former inventory to go back"),
        ("a command of a later release", "with its former inventory to go back"),
    ],
)
def test_a_failure_names_the_earlier_change_and_the_way_back(line: str, undo: str) -> None:
    result = fail_after(*line.split(), "--yes")
    failure, change, way_back = result["msg"].splitlines()
    assert failure == "broker-trio topic delete t: refused by a safety check: error: no"
    assert (change, result["changed"]) == (f"done: broker-trio {line}", True)
    assert way_back.endswith(undo)


@pytest.mark.parametrize(
    ("line", "response"),
    [
        ("topic list", (0, "{}", "")),
        ("fence a/1 --dry-run", (0, "{}", "")),
        ("fence a/1", (0, '{"verdict": "already"}', "")),
        ("fence a/1", REFUSAL),
    ],
)
def test_without_an_earlier_change_nothing_was_done(line: str, response: tuple) -> None:
    result = fail_after(*line.split(), response=response)
    assert result["msg"].endswith("nothing was done: error: no")
    assert "changed" not in result


def test_modules_that_run_commands_fail_through_their_cli() -> None:
    """Only `Cli.fail` knows the earlier changes. Checks of the arguments come before any."""
    found = [
        f"{path.name}: {function.partition('(')[0]}"
        for path in PLAYBOOKS.glob("plugins/module*/rmq_*.py")
        if path.name != "rmq_cli.py" and re.search(r"cli\.(must|change)\(", path.read_text())
        for function in re.split(r"\bdef ", path.read_text())
        if "fail_json(" in function and not function.startswith("main(")
    ]
    assert found == []
