"""A command that has changed something never exits with 4, which says that nothing changed."""

from typing import Any

import pytest

from broker_trio.client.errors import NoAnswer
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.sent_changes import CHANGING_REQUESTS
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.remoting.dispatch import AUDITED
from broker_trio.wire.frames.command import Command
from tests.docs.compatibility import all_routes
from tests.unit.cli.live import live

pytestmark = pytest.mark.medium


def fall_silent_after(monkeypatch: pytest.MonkeyPatch, change: RequestCode) -> None:
    """No server responds any more, once one has executed a request with this code."""
    real = Calls.ask
    executed: list[RequestCode] = []

    async def ask(calls: Calls, address: str, code: RequestCode, *args: Any, **named: Any) -> Any:
        if change in executed:
            raise NoAnswer(address, "no answer within 5 s")
        response = await real(calls, address, code, *args, **named)
        executed.append(code)
        return response

    monkeypatch.setattr(Calls, "ask", ask)


def test_failed_read_after_a_change_says_that_it_was_made(monkeypatch: pytest.MonkeyPatch) -> None:
    with live() as cluster:
        cluster.run("topic", "create", "orders")
        fall_silent_after(monkeypatch, RequestCode.UPDATE_AND_CREATE_TOPIC)
        words = ("topic", "change", "orders", "--attributes", "+message.type=NORMAL")
        assert "had made a change before that" in cluster.run(*words, code=1).stderr


def test_cancelled_timers_are_counted_in_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    with live() as cluster:
        cluster.run("produce", "orders", "--delay", "1h", stdin="a\nb\n")
        ids = [one["message_id"] for one in cluster.json("timer", "list")["timers"]]
        fall_silent_after(monkeypatch, RequestCode.RECALL_MESSAGE)
        result = cluster.run("timer", "cancel", "orders", *ids, code=1)
        assert "cancelled so far: 1" in result.stderr


def test_every_request_with_a_lasting_effect_counts_as_a_change() -> None:
    lasting = {one.code for one in all_routes() if one.effect in {*AUDITED, "sends", "commits"}}
    assert lasting - {RequestCode.PAIR_ORDER} == CHANGING_REQUESTS


def test_failed_read_in_the_run_of_a_change_admits_it(monkeypatch: pytest.MonkeyPatch) -> None:
    real = RemotingClient.call
    executed: list[int] = []

    async def call(client: RemotingClient, address: str, command: Command, *more: Any) -> Command:
        is_cut = RequestCode.UPDATE_AND_CREATE_TOPIC in executed
        if is_cut and command.code == RequestCode.GET_ROUTEINFO_BY_TOPIC:
            raise Unreachable(address, "connection refused", sent=False)
        response = await real(client, address, command, *more)
        executed.append(command.code)
        return response

    with live() as cluster:
        monkeypatch.setattr(RemotingClient, "call", call)
        words = ("topic", "create", "orders", "--attributes", "+message.type=NORMAL")
        assert "had made a change before that" in cluster.run(*words, code=1).stderr


@pytest.mark.parametrize(("is_sent", "code"), [(False, 4), (True, 5)])
def test_unreachable_broker_hides_no_change_that_another_may_have_made(
    monkeypatch: pytest.MonkeyPatch, is_sent: bool, code: int
) -> None:
    real = RemotingClient.call

    async def call(client: RemotingClient, address: str, command: Command, *more: Any) -> Command:
        if command.code != RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP:
            return await real(client, address, command, *more)
        is_second = address == cluster.brokers["broker-b"]
        raise Unreachable(address, "connection lost", sent=is_sent and is_second)

    with live(brokers=2) as cluster:
        monkeypatch.setattr(RemotingClient, "call", call)
        cluster.run("group", "create", "billing", code=code)
