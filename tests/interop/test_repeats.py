"""Java's repeats of a send are stored once, but a message that it sends anew is stored anew.

Both have the same id, because Java keeps it in the `Message` object, and neither has a mark. They
differ only in whether the broker has responded to the earlier send with success.
"""

from concurrent.futures import Future
from typing import Any, Final

import pytest

from broker_trio.model.codes import ResponseCode
from tests.interop.armed_pair import FAILOVER
from tests.interop.driver import RESPONSE_SECONDS, ClientError, Driver
from tests.interop.overload.senders import frozen
from tests.interop.pairs import SLAVE_TIMEOUT, Pair
from tests.waiting import wait_for

PATIENT_MS: Final = 120_000


def manual_pair(slave_timeout_ms: int) -> pytest.MarkDecorator:
    """With automatic failover, the master would go on without a frozen slave."""
    settings = {FAILOVER: "manual", SLAVE_TIMEOUT: str(slave_timeout_ms)}
    return pytest.mark.parametrize("pair", [{"settings": settings}], indirect=True, ids=["manual"])


class Shop:
    """A Java program that keeps one `Message` for each body. It has sent "first"."""

    def __init__(self, pair: Pair, driver: Driver, topic: str) -> None:
        self._pair, self._driver, self._topic = pair, driver, topic
        created = pair.command("topic", "create", topic, "--queues", "4")
        assert created.returncode == 0, created.stderr
        self.send("first")

    def begin(self, body: str, timeout_ms: int = PATIENT_MS) -> "Future[Any]":
        words = ("repeats", "send", self._topic, body)
        return self._driver.start(self._pair.cluster, *words, timeout_ms=timeout_ms)

    def send(self, body: str, timeout_ms: int = PATIENT_MS) -> dict[str, Any]:
        return self.begin(body, timeout_ms).result(RESPONSE_SECONDS)

    def attempts(self, body: str) -> list[dict[str, Any]]:
        return self._driver.ask(self._pair.cluster, "repeats", "attempts", self._topic, body)

    def delivered(self, body: str) -> list[tuple[str, int, int]]:
        messages = self._driver.ask(self._pair.cluster, "pull", "reader", self._topic)
        return sorted(identify(message) for message in messages if message["body"] == body)


def identify(receipt_or_message: dict[str, Any]) -> tuple[str, int, int]:
    return tuple(receipt_or_message[field] for field in ("msgId", "queueId", "queueOffset"))


@pytest.fixture
def shop(pair, driver, topic) -> Shop:
    return Shop(pair, driver, topic)


def test_message_that_is_sent_again_after_a_success_is_delivered_twice(shop) -> None:
    one, two = shop.send("order"), shop.send("order")
    assert one["msgId"] == two["msgId"]
    assert one["offsetMsgId"] != two["offsetMsgId"]
    assert shop.delivered("order") == sorted([identify(one), identify(two)])


@manual_pair(slave_timeout_ms=10_000)
def test_repeats_of_a_failed_send_are_stored_once(pair, shop) -> None:
    """The client repeats twice by itself, and the program once more when the slave is back."""
    with frozen(pair.b.pid), pytest.raises(ClientError):
        shop.send("order")
    first, *repeats = shop.attempts("order")
    assert first["code"] == ResponseCode.SYSTEM_ERROR, "stored, but not confirmed"
    assert len(repeats) == 2
    pair.wait_healthy()
    wait_for(lambda: shop.begin("later").exception(RESPONSE_SECONDS) is None, "two copies again")

    receipt = shop.send("order")
    assert shop.delivered("order") == [identify(receipt)]

    anew = shop.send("order")
    assert shop.delivered("order") == sorted([identify(receipt), identify(anew)])


@manual_pair(slave_timeout_ms=PATIENT_MS)
def test_repeats_of_an_unanswered_send_are_stored_once(pair, shop) -> None:
    """Java gives up at its timeout, so the program repeats while the first copy still waits."""
    with frozen(pair.b.pid):
        for _ in range(3):
            with pytest.raises(ClientError):
                shop.send("order", timeout_ms=1_000)
        # A repeat that came after the slave's return would be a new message. This one follows
        # the repeats, so once it is stored they have arrived.
        log_end, later = pair.log_end(pair.a), shop.begin("later")
        wait_for(lambda: pair.log_end(pair.a) > log_end, "a later message")
    later.result(RESPONSE_SECONDS)
    assert [each["kind"] for each in shop.attempts("order")] == ["RemotingTimeoutException"] * 3
    assert len(shop.delivered("order")) == 1
