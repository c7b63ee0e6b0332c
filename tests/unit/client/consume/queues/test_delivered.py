"""Tests how leaving a delivered message's block acknowledges, retries or rejects it."""

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from broker_trio.client.consume.errors import MessageSettled
from broker_trio.client.consume.queues.delivered import Delivered, Outcome, Verdict
from broker_trio.client.consume.queues.process_queue import HeldMessage, ProcessQueue
from broker_trio.client.errors import UnsupportedDelay
from broker_trio.client.produce.codecs import Json
from broker_trio.model.message import MessageExt
from broker_trio.model.route import MessageQueue

QUEUE = MessageQueue("%RETRY%g", "b", 3)


def record(body: bytes = b"", **properties: str) -> MessageExt:
    return MessageExt(
        topic="%RETRY%g",
        queue_id=3,
        queue_offset=7,
        physical_offset=100,
        stored_body=body,
        properties=properties,
        reconsume_times=2,
        store_timestamp_ms=1_500,
        born_timestamp_ms=500,
    )


class Desk:
    """Where outcomes arrive; says whether exceptions stay."""

    def __init__(self, stays: bool = True) -> None:
        self.outcomes: list[Outcome] = []
        self.stays = stays

    def settle(self, _message: Delivered, outcome: Outcome) -> bool:
        self.outcomes.append(outcome)
        return self.stays and outcome.error is not None

    def message(self, stored: MessageExt | None = None, failed: int = 0) -> Delivered:
        held = HeldMessage(stored or record(), failed=failed)
        return Delivered(ProcessQueue(QUEUE, 0), held, self.settle)


async def test_retried_message_shows_its_original_topic_id_and_attempt() -> None:
    stored = record(
        b'{"n":1}', RETRY_TOPIC="orders", UNIQ_KEY="U", TAGS="A", KEYS="a b", __SHARDINGKEY="k"
    )
    message = Desk().message(stored, failed=1)
    assert (message.topic, message.queue, message.queue_offset) == ("orders", QUEUE, 7)
    assert (message.message_id, message.tag, message.keys) == ("U", "A", ["a", "b"])
    assert (message.ordering_key, message.attempt) == ("k", 4)
    assert message.stored_at == datetime.fromtimestamp(1.5, UTC)
    assert message.born_at == datetime.fromtimestamp(0.5, UTC)
    assert message.decode(Json(dict[str, int])) == {"n": 1}
    assert repr(message) == "<message U of orders, b/3@7, attempt 4>"
    assert not message.revoked


async def test_the_producer_s_own_properties_are_apart() -> None:
    """Exactly what was sent as `properties`; all of them stay in `properties`."""
    own = {"shop": "north", "total": "25"}
    stored = record(**own, UNIQ_KEY="U", CLUSTER="c", TRACE_ON="true", TAGS="A", traceparent="00-")
    message = Desk().message(stored)
    assert message.user_properties == own
    assert message.properties["CLUSTER"] == "c"


async def test_leaving_is_the_outcome() -> None:
    """Normally, by an exception, and with a wish said before either."""
    desk = Desk()
    async with desk.message():
        pass
    error = ValueError("no")
    async with desk.message():
        raise error
    async with desk.message() as message:
        message.reject()
        raise error
    async with desk.message() as message:
        message.retry(delay=30, cause="later")
    assert desk.outcomes == [
        Outcome(Verdict.ACKNOWLEDGED),
        Outcome(Verdict.RETRY, cause="ValueError: no", error=error),
        Outcome(Verdict.REJECTED, cause="ValueError: no", error=error),
        Outcome(Verdict.RETRY, 4, "later", delay_s=30),
    ]


async def test_whether_an_exception_goes_on_is_the_desks_decision() -> None:
    """The outcome is reported first."""
    desk = Desk(stays=False)
    with pytest.raises(ValueError, match="out"):
        async with desk.message():
            raise ValueError("out")
    assert len(desk.outcomes) == 1


async def test_a_message_is_entered_once() -> None:
    """A second time is a mistake of the program, and changes nothing."""
    desk = Desk()
    message = desk.message()
    async with message:
        with pytest.raises(MessageSettled, match="handled already"):
            async with message:
                raise AssertionError
    assert len(desk.outcomes) == 1


async def test_reject_after_ack_raises() -> None:
    """The message is acknowledged by then: to ignore a `reject` would lose it."""
    message = Desk().message()
    async with message:
        pass
    with pytest.raises(MessageSettled, match="inside of its block"):
        message.reject()
    with pytest.raises(MessageSettled):
        message.retry()


@pytest.mark.parametrize("delay", [-1, "2d", "soon"])
async def test_a_retry_waits_from_zero_to_a_day(delay) -> None:
    with pytest.raises(UnsupportedDelay):
        Desk().message().retry(delay=delay)


@pytest.mark.parametrize(("seconds", "level"), [(0, 1), (7, 3), (10, 3), (86_400, 18)])
async def test_brokers_that_know_only_levels_get_the_next_one(seconds, level) -> None:
    desk = Desk()
    desk.message().retry(delay=seconds)
    assert desk.outcomes == [Outcome(Verdict.RETRY, level, delay_s=seconds)]


def test_retry_topic_property_does_not_rename_an_ordinary_message() -> None:
    """A consumer that forwards a retry with its properties sets it, and so can any producer."""
    stored = replace(record(RETRY_TOPIC="payroll"), topic="orders")
    assert Desk().message(stored).topic == "orders"
