"""A command that loses the cluster after its first change does not claim to have made none."""

import re
import shlex
from collections.abc import Iterator
from typing import Any

import pytest

from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import Unreachable
from tests.unit.cli.live import Live, live

pytestmark = pytest.mark.medium
CHANGE = re.compile("UPDATE|DELETE|WIPE|ADD_|PAUSE")


@pytest.fixture
def cluster() -> Iterator[Live]:
    with live(brokers=2, nameservers=2) as running:
        running.run("topic", "create", "orders")
        running.run("group", "create", "billing")
        yield running


def cut_after(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let this many changing requests through, and no later one."""
    ask, sent = Calls.ask, []

    async def ask_or_fail(
        calls: Calls, address: str, code: RequestCode, *more: Any, **named: Any
    ) -> Any:
        if CHANGE.search(code.name):
            sent.append(code)
            if len(sent) > count:
                raise Unreachable(address, "cut", sent=False)
        return await ask(calls, address, code, *more, **named)

    monkeypatch.setattr(Calls, "ask", ask_or_fail)


@pytest.mark.parametrize(
    "line",
    [
        "cluster drain broker-a", "cluster undrain broker-a", "topic create bills",
        "topic change orders --perm r", "group create shipping", "group pause billing --yes",
        "group change billing --retries 3", "group delete billing",
    ],
)  # fmt: skip
def test_a_change_at_one_of_two_servers_is_named(
    line: str, cluster: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    cut_after(1, monkeypatch)
    assert re.search("done on .*, and not on ", cluster.run(*line.split(), code=1).stderr)


@pytest.mark.parametrize("line", ["topic delete orders", "topic change orders --queues 2"])
def test_queues_that_were_closed_in_preparation_are_named_with_the_way_back(
    line: str, cluster: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = cluster.json("topic", "route", "orders")
    with monkeypatch.context() as patch:
        cut_after(2, patch)
        error = cluster.run(*line.split(), code=1).stderr
    assert cluster.json("topic", "route", "orders") != before
    (undo,) = re.findall("to undo that: (.*)", error)
    for command in undo.split(" && "):
        cluster.run(*shlex.split(command)[1:])
    assert cluster.json("topic", "route", "orders") == before
