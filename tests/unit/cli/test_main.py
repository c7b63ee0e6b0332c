"""A newcomer finds the commands of every day, and is led to them from other tools' words."""

import re
from pathlib import Path

import click
import pytest
from click.shell_completion import ShellComplete

from broker_trio.cli.main import COMMANDS, HIDDEN, SECTIONS, cli
from broker_trio.cli.suggestions import EXPLANATIONS, MEANT
from tests.unit.cli.commands import invoke

REFERENCE = Path(__file__).parents[3] / "docs/reference/cli.md"


def list_in_help(*group: str) -> list[str]:
    listed = invoke(*group, "--help", code=0).stdout.partition("Options:")[2]
    return re.findall(r"(?m)^  ([a-z][a-z-]*)  ", listed)


def complete(*words: str) -> list[str]:
    completer = ShellComplete(cli, {}, "broker-trio", "_COMPLETE")
    return [item.value for item in completer.get_completions(list(words), "")]


def exists(typed: str) -> bool:
    command = cli
    for word in typed.split():
        if isinstance(command, click.Group):
            command = command.get_command(click.Context(command), word)
    return command is not None


def test_first_screen_of_help_has_the_commands_of_every_day():
    first_screen = "\n".join(invoke("--help", code=0).stdout.splitlines()[:24])
    every_day = first_screen.partition("Every day:\n")[2].partition("\n\n")[0]
    names = [line.split()[0] for line in every_day.splitlines()]
    assert names == list_in_help()[: len(names)]
    assert {"up", "doctor", "topic", "produce", "consume"} <= set(names)
    assert len(names) <= 8


def test_each_command_is_either_listed_once_or_hidden():
    listed = [name for names in SECTIONS.values() for name in names]
    assert list_in_help() == listed
    assert sorted(listed) == sorted(set(COMMANDS) - HIDDEN)
    assert {"record-run", "hook", "backup step", "drill observe"} <= HIDDEN


@pytest.mark.parametrize("typed", sorted(HIDDEN))
def test_hidden_command_keeps_its_help_and_its_place_in_the_reference(typed):
    *group, name = typed.split()
    for offered in (list_in_help(*group), complete(*group)):
        assert offered
        assert name not in offered
    assert f"{typed} [OPTIONS]" in invoke(*typed.split(), "--help", code=0).stdout
    assert f"# `{typed}`\n" in REFERENCE.read_text()


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("health", ["status", "doctor"]),
        ("start", ["up"]),
        ("down", ["up", "lab down"]),
        ("stop", ["up", "lab down"]),
        ("send orders", ["produce", "message send"]),
        ("topics", ["topic list"]),
        ("ls", ["topic list", "group list", "cluster list"]),
        ("lag billing", ["group lag"]),
        ("Doctor", ["doctor"]),
        ("tipoc", ["topic"]),
        ("help health", ["status", "doctor"]),
        ("topic ls", ["list"]),
        ("topic rm orders", ["delete"]),
        ("topic show orders", ["describe"]),
        ("topic creat orders", ["create"]),
        ("topic lag", ["broker-trio group lag"]),
        ("group unpause billing", ["resume"]),
        ("cluster status", ["broker-trio status"]),
        ("pair promote broker-a/2", ["broker-trio promote"]),
        ("dlq retry billing", ["send-back"]),
        ("lab stop", ["down"]),
        ("record-rum", []),
        ("zzz", []),
    ],
)
def test_unknown_command_is_a_usage_error_that_names_what_was_meant(typed, meant):
    advice = re.search(r"No such command '.*?'\.(.*)", invoke(*typed.split(), code=2).stderr)[1]
    assert re.findall(r"'(.*?)'", advice) == meant


def test_error_within_a_group_points_to_the_help_of_that_group():
    assert re.search(r"Try '\S+ topic (-h|--help)'", invoke("topic", "zzz", code=2).stderr)


def test_suggestions_name_commands_that_exist_for_words_that_do_not():
    explained = re.findall(r"'(.*?)'", " ".join(EXPLANATIONS.values()))
    meant = [*explained, *(command for commands in MEANT.values() for command in commands)]
    assert [command for command in meant if not exists(command) or command in HIDDEN] == []
    assert [typed for typed in (*MEANT, *EXPLANATIONS) if exists(typed)] == []


@pytest.mark.parametrize(
    ("typed", "option"),
    [
        ("version", "--version"),
        ("help", "--help"),
        ("help topic create", "topic create --help"),
        ("topic help", "topic --help"),
        ("topic help delete", "topic delete --help"),
    ],
)
def test_help_and_version_work_as_words(typed, option):
    assert invoke(*typed.split(), code=0).stdout == invoke(*option.split(), code=0).stdout


def test_an_argument_named_help_stays_an_argument():
    assert "no alert is named 'help'" in invoke("runbook", "help", code=1).stderr
