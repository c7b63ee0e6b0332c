"""What users wrote reaches neither a terminal nor a shell as anything but text."""

import json
import sys
from types import SimpleNamespace

import pytest

from broker_trio.cli.common.exits import CommandFailed
from broker_trio.cli.common.output import Styled, print_facts, print_result, print_table
from broker_trio.cli.consume.printing import Printing
from broker_trio.ops.errors import Failure
from tests.unit.cli.live import live

RETITLE = "\x1b]0;title\x07"
SPELLED = r"\x1b]0;title\x07"


def test_body_is_escaped_and_group_is_quoted():
    with live() as cluster:
        cluster.run("topic", "create", "orders")
        cluster.run("message", "send", "orders", f"one\n{RETITLE}")
        stored = json.loads(cluster.run("message", "peek", "orders", "--json").stdout)
        shown = cluster.run("message", "get", stored["offset_message_id"]).stdout
        assert f"body = one\n{SPELLED}\n" in shown
        cluster.run("group", "create", "odd|h")
        assert "group lag 'odd|h'" in cluster.run("client", "info", "odd|h", code=1).stderr


@pytest.mark.parametrize(("is_terminal", "expected"), [(True, SPELLED), (False, RETITLE)])
def test_consume_changes_a_body_only_for_a_terminal(capsys, monkeypatch, is_terminal, expected):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    Printing(as_json=False, left=None).take(SimpleNamespace(body=RETITLE.encode()))
    assert expected + "\n" == capsys.readouterr().out


def test_no_line_table_or_error_has_a_control_character(capsys):
    print_result(None, RETITLE, as_json=False)
    print_facts([(RETITLE, RETITLE)])
    print_table(RETITLE, ["cell"], [[Styled(RETITLE, "dim")]])
    print_table("", ["cell"], [], empty=RETITLE)
    CommandFailed(Failure(RETITLE, RETITLE)).show()
    printed = "".join(capsys.readouterr())
    assert (printed.count("title"), printed.count("\x1b")) == (8, 0)
