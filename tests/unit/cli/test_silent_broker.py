"""One broker of two does not respond: what the other says is shown, and the gap is named."""

from collections.abc import Iterator
from typing import Any

import pytest

from broker_trio.client.errors import NoAnswer
from broker_trio.client.routes.calls import Calls
from tests.unit.cli.filled_topics import consumed, dead, filled
from tests.unit.cli.live import Live, live
from tests.unit.client.admin.cluster import Running


@pytest.fixture(scope="module")
def healthy() -> Iterator[Live]:
    """A topic on both, a group that consumes it, and one with dead letters."""
    with live(brokers=2) as found:
        filled(found, "orders")
        consumed(found, "orders", "billing", 1)
        dead(found, "late")
        found.do(die_on_the_second)
        yield found


async def die_on_the_second(running: Running) -> None:
    await running.kill_off("late", await running.send("late", b"x", broker="broker-b"))


@pytest.fixture
def cluster(healthy: Live, monkeypatch: pytest.MonkeyPatch) -> Live:
    """The same, with the second broker silent."""
    real, address = Calls.ask, healthy.brokers["broker-b"]

    async def ask(self: Calls, to: str, *args: Any, **named: Any) -> Any:
        if to == address:
            raise NoAnswer(to, "no answer within 5 s")
        return await real(self, to, *args, **named)

    monkeypatch.setattr(Calls, "ask", ask)
    return healthy


@pytest.mark.parametrize(
    "words",
    [
        ("group", "list"),
        ("group", "describe", "billing"),
        ("group", "lag", "billing"),
        ("group", "lag", "billing", "--queues"),
        ("offset", "show", "billing"),
        ("topic", "describe", "orders"),
        ("dlq", "list"),
    ],
)
def test_listing_names_the_silent_broker(cluster: Live, words: tuple[str, ...]) -> None:
    """Otherwise a missing row reads as `nothing there`."""
    assert "incomplete: broker-b: " in cluster.run(*words, code=1).stderr
    reported = cluster.json(*words, code=1)
    for each in [reported, *reported.get("groups", [])]:
        if isinstance(each, dict) and "broker-b" in each.get("problems", {}):
            return
    pytest.fail(f"no problems in {reported}")


def test_a_change_is_no_success_while_a_broker_has_not_taken_it(cluster: Live) -> None:
    """Exit code 1, who did, who did not; a loss that cannot be counted is asked about."""
    for words in (
        ("topic", "change", "orders", "--read-queues", "16"),
        ("group", "create", "billing"),
    ):
        result = cluster.run(*words, code=1)
        assert "done on broker-a, and not on broker-b" in result.stderr
        assert "next: run the same command again" in result.stderr
    moves_keys = ("topic", "change", "orders", "--queues", "16")
    for words in (("topic", "delete", "orders"), ("group", "delete", "billing"), moves_keys):
        assert "not counted: broker-b" in cluster.run(*words, code=3).stderr


@pytest.mark.parametrize(
    "line",
    [
        "topic delete orders", "topic change orders --queues 1", "group delete billing",
        "group bar late orders", "offset forget billing orders", "dlq dismiss late",
    ],
)  # fmt: skip
def test_limit_of_unread_messages_does_not_cover_the_silent_broker(
    cluster: Live, line: str
) -> None:
    refusal = cluster.run(*line.split(), "--yes", "--max-unread", "99", code=3).stderr
    assert "the loss cannot be counted" in refusal
    assert f"accept any loss: broker-trio {line} --yes\n" in refusal
