"""What a send adds to its topic's counters."""

import trio

from broker_trio.broker.metrics.samples import broker_samples
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import Parked
from broker_trio.wire.records.batch import BatchItem, encode_batch
from broker_trio.wire.records.properties import format_properties
from tests.unit.broker.fakes import FakeSession, Producer, request, send_fields
from tests.unit.broker.produce.bursts import frame, learnt


def send(broker, body: bytes, *, code: int = 310, **properties: str) -> None:
    batch = "true" if code == 320 else "false"
    fields = send_fields(m=batch, i=format_properties(properties).decode())
    result = broker.dispatcher.dispatch(request(code, fields, body, session=FakeSession()))
    assert isinstance(result, Parked) or result.code == 0, result
    broker.store.write_out()


async def test_sizes_and_delays_are_counted(autojump_clock, broker):
    """Buckets by stored size, also in a batch; a delayed message counts in its own topic."""
    send(broker, b"x" * 100)
    send(broker, b"x" * 2_000)
    send(broker, b"x" * 5_000, DELAY="3")
    items = [BatchItem(0, b"y" * size, b"K\x01v\x02") for size in (10, 3_000)]
    send(broker, encode_batch(items), code=320)
    stats = broker.parts.stats.topic("T")
    assert (stats.puts, stats.sizes()) == (5, [2, 2, 1, 0, 0, 0, 0])
    assert stats.delayed is not None
    assert (stats.delayed.puts, stats.delayed.sizes()) == (1, [0, 0, 1, 0, 0, 0, 0])
    assert sum(broker.store.stats.put_times) == 5


def refused(broker, body: bytes = b"x", *, topic: str = "T", **changes: str) -> int:
    """The code with which a send is refused."""
    return broker.ask(310, send_fields(b=topic, **changes), body).code


async def test_each_refusal_is_counted_once_under_its_cause(autojump_clock, broker):
    """All causes that the metric lists can happen, and no refusal of a message is without one."""
    log, seen = broker.store.log, {}

    def counts() -> dict[str, int]:
        """As the metric shows them: what the store counts and what the broker does."""
        samples = broker_samples(broker.parts, broker.disk.usage(), 0)
        name = "brokertrio_store_refused_total"
        return {one.labels[0]: one.value for one in samples if one.name == name}

    def cause(*codes: int) -> str:
        """What was counted since the last poll: one for each refusal."""
        now = counts()
        news = {name: count - seen.get(name, 0) for name, count in now.items()}
        seen.update(now)
        ((name, count),) = [(name, count) for name, count in news.items() if count]
        assert count == len(codes)
        assert 0 not in codes
        return name

    assert cause(refused(broker, bytes(65 << 10))) == "too_large"
    half, forbidden = {"f": "4"}, {"topic": "SCHEDULE_TOPIC_XXXX"}
    codes = [refused(broker, **one) for one in (half, forbidden)]
    assert cause(*codes) == "no_permission"
    broker.parts.topics.put(TopicConfig("ordered", order=True))
    broker.parts.settings.broker_permission = 4
    assert cause(refused(broker, topic="ordered")) == "read_only"
    broker.parts.settings.broker_permission = 6
    for source, name in (("disk_used", "disk_full"), ("stopping", "stopping")):
        log.refuse(source, Refused(ResponseCode.SERVICE_NOT_AVAILABLE, source))
        assert cause(refused(broker)) == name
        log.refuse(source, None)
    while (code := refused(broker, bytes(60 << 10))) == 0:
        pass
    assert cause(code) == "busy"
    assert all(counts().values())


async def test_a_read_full_of_refused_sends_counts_each_once(autojump_clock, broker):
    """Sends that would go together are refused one by one."""
    producer = Producer(broker)
    producer.send(learnt())
    broker.store.log.refuse("disk_used", Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "full"))
    producer.send(b"".join(frame(20 + number) for number in range(200)))
    assert broker.store.stats.refused["disk_full"] == 200
    assert producer.batches == [20]


async def test_no_send_is_acknowledged_that_a_deletion_would_take_along(autojump_clock, broker):
    producer, queues = Producer(broker), broker.store.queues
    producer.send(learnt())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.ask_later, 215, {"topic": "T"})
        while broker.parts.topics.get("T"):
            await trio.lowlevel.checkpoint()
        producer.send(frame(20))
    assert b"T is being deleted" in producer.responses()
    producer.send(frame(21))
    assert (queues.min_offset("T", 0), queues.max_offset("T", 0)) == (20, 21)
