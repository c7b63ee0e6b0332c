"""A time that is meant to be past gets a warning if it is in the future."""

from datetime import datetime

import click
import pytest

from broker_trio.cli.common import times
from broker_trio.cli.main import cli
from tests.unit.cli.commands import invoke


@pytest.fixture(autouse=True)
def morning(monkeypatch):
    nine = datetime(2027, 1, 10, 9).astimezone()
    monkeypatch.setattr(times, "now_ms", lambda: int(nine.timestamp() * 1_000))


def list_time_options(command, words=()):
    for param in command.params:
        if isinstance(param.type, times.When):
            yield " ".join([*words, param.opts[0]]), param
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from list_time_options(command.get_command(context, name), (*words, name))


def test_only_the_time_of_a_delivery_may_be_in_the_future_without_a_warning(capsys):
    warned = {}
    for name, param in list_time_options(cli):
        param.type.convert("23:00", param, None)
        warned[name] = "is in the future (in 14 h)" in capsys.readouterr().err
    assert {"backup plan --time", "offset reset --to-time", "topic replay --until"} <= set(warned)
    assert [name for name, is_warned in warned.items() if not is_warned] == ["produce --at"]


@pytest.mark.parametrize(
    "written", ["now", "08:59", "09:00:30", "yesterday 23:00", "2027-01-10", "2h"]
)
def test_past_times_and_the_end_of_today_get_no_warning(capsys, written):
    times.When(is_end=True).convert(written, None, None)
    assert capsys.readouterr().err == ""


def test_warning_names_the_option_and_leaves_stdout_alone():
    done = invoke("backup", "plan", "broker-a", "--time", "23:00", "--json", code=None)
    assert done.stderr.startswith("warning: --time 23:00: 2027-01-10 23:00:00")
    assert "future" not in done.stdout
