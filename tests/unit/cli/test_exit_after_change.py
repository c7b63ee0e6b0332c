"""A command that has changed something never exits with 4, which says that nothing changed."""

from typing import Any

import pytest

from broker_trio.client.errors import NoAnswer
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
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
        assert "the change before that was made" in cluster.run(*words, code=1).stderr


def test_cancelled_timers_are_counted_in_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    with live() as cluster:
        cluster.run("produce", "orders", "--delay", "1h", stdin="a\nb\n")
        ids = [one["message_id"] for one in cluster.json("timer", "list")["timers"]]
        fall_silent_after(monkeypatch, RequestCode.RECALL_MESSAGE)
        result = cluster.run("timer", "cancel", "orders", *ids, code=1)
        assert "cancelled so far: 1" in result.stderr
