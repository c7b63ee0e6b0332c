"""Pulls and batches of a learnt form get the answers, and have the effects, of any other."""

import msgspec
import pytest
import trio
import trio.testing

from broker_trio.broker import learnt_forms
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.consume.pull import PullRequests
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.records.batch import BatchItem, encode_batch
from tests.unit.broker.fakes import Producer, running, send_fields
from tests.unit.broker.test_pull import pull_fields

LEARNT = 5  # requests after which a connection knows their form
PLAIN = "UNIQ_KEY\x01K{}\x02WAIT\x01true"


def pull(number, serialize=Serialize.ROCKETMQ, code=11, flag=0, **changes):
    place = {"queueId": number % 2, "queueOffset": number % 50, "commitOffset": number % 50}
    if serialize is not Serialize.CBOR:
        place = {name: str(value) for name, value in place.items()}
    ext = pull_fields(**{"sysFlag": "7", "maxMsgNums": "3", **place, **changes})
    return encode(Command(code, number, flag, ext, serialize=serialize))


def batch(number, serialize=Serialize.ROCKETMQ, properties=PLAIN, size=4, body=None, **changes):
    items = [BatchItem(n, bytes(size + n), properties.format(n).encode()) for n in range(3)]
    ext = send_fields(**{"e": str(number % 4), "g": str(number), "m": "true", **changes})
    body = encode_batch(items) if body is None else body
    return encode(Command(320, number, 0, ext, body, serialize=serialize))


def served(client):
    return sum(taken is not None for taken in client.attempts)


async def live(steps, by_form, **config):
    """Everything that can be seen of a broker after these reads and changes."""
    async with running("held", **config) as broker, trio.open_nursery() as nursery:
        client, parts, seen = Producer(broker, bursts=by_form), broker.parts, []
        client._connection._nursery = nursery
        for number in range(200):
            broker.put(queue_id=number % 2, body=bytes(number + 1), TAGS=f"t{number % 3}")
        for step in steps:
            client.send(step) if isinstance(step, bytes) else step(broker)
            stats = parts.stats
            seen += [
                client.answers(),
                broker.store.log.read_nowait(0, 1 << 20),
                {key: one.count for key, one in client.stats.by_code.items()},
                [parts.offsets.queues("G", "T"), parts.held.count, dict(stats.refused)],
                msgspec.to_builtins([stats.totals, stats.receipts, stats.groups]),
                stats.topic("T").sizes(),
            ]
        nursery.cancel_scope.cancel()
    return seen, served(client)


def compare(*steps, **config):
    """The number of requests that were served by their form, once both ways agree."""
    (seen, count), (expected, _) = [
        trio.run(
            lambda by_form=by_form: live(steps, by_form, **config),
            clock=trio.testing.MockClock(autojump_threshold=0),
        )
        for by_form in (True, False)
    ]
    assert seen == expected
    return count


def learnt(make, **how):
    return [make(number, **how) for number in range(LEARNT)]


@pytest.mark.parametrize("serialize", Serialize)
@pytest.mark.parametrize(
    ("make", "how"),
    [
        (pull, {}),
        (pull, {"code": 361}),
        (pull, {"sysFlag": "6", "maxMsgNums": "0"}),
        (pull, {"maxMsgNums": "5000", "maxMsgBytes": "300"}),
        (batch, {}),
        (batch, {"i": "WAIT\x01true", "h": "7", "f": "1"}),
        (batch, {"size": 7_000}),
    ],
)
def test_the_usual_requests_are_served_by_their_form(make, how, serialize):
    how = {**how, "serialize": serialize}
    numbers = [*range(20, 26), 255, 256, 99_999, 2**31 - 1]
    together = b"".join(make(number, **how) for number in numbers)
    assert compare(*learnt(make, **how), together, together[:99], together[99:]) == 21


@pytest.mark.parametrize(
    "changes",
    [
        {"queueId": "2"},  # empty
        {"queueId": "4"},
        {"queueId": "4294967296"},
        {"queueOffset": "100"},  # held
        {"queueOffset": "101"},
        {"queueOffset": "-1"},
        {"commitOffset": "5000"},
        {"commitOffset": "-1"},
        {"commitOffset": "9" * 19},
        {"subscription": "t1"},
        {"subscription": "a > 1", "expressionType": "SQL92"},
        {"sysFlag": "3"},  # without a heartbeat
        {"topic": "U"},
        {"consumerGroup": "no group"},
        {"maxMsgNums": "x"},
        {"flag": 2},
        {"code": 30},
    ],
    ids=str,
)
def test_an_odd_pull(changes):
    odd = pull(9, **changes)
    assert compare(*learnt(pull), pull(7) + odd + pull(8), *[odd] * 40, pull(6)) >= 2


@pytest.mark.parametrize(
    "changes",
    [
        {"e": "4"},
        {"e": "-1"},
        {"f": "4"},
        {"j": "2"},
        {"m": "false"},
        {"b": "%RETRY%G"},
        {"b": "T" * 127 + "U"},
        {"body": b""},
        {"body": b"no batch"},
        {"size": 30_000},  # above store.message_size_max
        {"properties": PLAIN + "\x02DELAY\x011"},
        {"properties": "UNIQ_KEY\x01K{}\x02WAIT\x01false"},
        {"properties": ""},
    ],
    ids=lambda changes: str(changes)[:40],
)
def test_an_odd_batch(changes):
    odd = batch(9, **changes)
    assert compare(*learnt(batch), batch(7) + odd + batch(8), *[odd] * 40, batch(6)) >= 2


def put_topic(**how):
    return lambda broker: broker.parts.topics.put(TopicConfig("T", **how))


def put_group(**how):
    return lambda broker: broker.parts.groups.put(SubscriptionGroupConfig(group_name="G", **how))


def permit(permission):
    return lambda broker: setattr(broker.parts.settings, "broker_permission", permission)


@pytest.mark.parametrize(
    ("make", "change", "undo"),
    [
        (pull, put_topic(perm=2), put_topic()),
        (pull, put_topic(read_queue_nums=1), put_topic()),
        (pull, put_group(consume_enable=False), put_group()),
        (pull, permit(2), permit(6)),
        (pull, lambda broker: broker.parts.offsets.reset("G", "T", 1, 2), permit(6)),
        (batch, put_topic(read_queue_nums=1, write_queue_nums=1), put_topic()),
        (batch, put_topic(attributes={"queue.type": "BatchCQ"}), put_topic()),
        (batch, put_topic(attributes={"cleanup.policy": "COMPACTION"}), put_topic()),
    ],
)
def test_a_change_holds_for_the_next_request(make, change, undo):
    before = compare(*learnt(make))
    assert compare(*learnt(make), change, make(9)) == before
    assert compare(*learnt(make), change, *[make(9)] * 9, undo, *[make(9)] * 30) > before + 9


def test_lite_pulls_that_are_switched_off_have_no_form():
    off = msgspec.structs.replace(BrokerConfig().pull, lite_pull_enable=False)
    assert compare(*learnt(pull, code=361) * 3, pull=off) == 0


async def test_a_pull_that_needs_the_device_is_left_to_its_handler(autojump_clock):
    async with running() as broker:
        client = Producer(broker)
        broker.put()
        client.send(pull(0) * LEARNT)
        answers, broker.disk.cold = client.answers(), 1.0
        async with trio.open_nursery() as client._connection._nursery:
            client.send(pull(0))
        assert (served(client), client.attempts[-1]) == (1, None)
        assert client.answers() == answers + answers[: len(answers) // LEARNT]


@pytest.mark.parametrize(
    ("changes", "tries"),
    [({}, range(1, 200)), ({"topic": "U"}, range(1, 200)), ({"subscription": "t1"}, [0])],
)
async def test_a_form_that_does_not_serve_is_dropped(autojump_clock, monkeypatch, changes, tries):
    """Else each pull of a consumer that has caught up, or is refused, would be checked twice."""
    tried, find = [], PullRequests.find_at_once
    monkeypatch.setattr(PullRequests, "find_at_once", lambda *a: tried.append(a) or find(*a))
    async with running("held") as broker:
        Producer(broker).send(pull(0, suspendTimeoutMillis="0", **changes) * 2_000)
    assert len(tried) in tries


def test_a_pull_that_is_held_does_not_slow_the_rest_of_its_read():
    assert compare(*learnt(pull), pull(0, queueOffset="100") + pull(1) * 9) == 10


async def test_a_batch_above_the_limit_of_frames_is_not_served(autojump_clock):
    async with running(remoting=RemotingLimits(frame_bytes_max=2_000)) as broker:
        client = Producer(broker)
        client.send(b"".join(learnt(batch)) + batch(9, size=1_000))
        assert (served(client), client.attempts[-1]) == (1, None)


async def test_forms_are_bounded_and_end_with_their_connection(autojump_clock, monkeypatch):
    monkeypatch.setattr(learnt_forms, "PATIENCE_MAX", 4)
    async with running() as broker:
        client, kept = Producer(broker), broker.parts._learnt[-1]._connections
        broker.put()
        for number in range(99):
            client.send(pull(0, subVersion=str(number)) * LEARNT)
        assert [len(one.forms) for one in kept.values()] == [learnt_forms.FORMS_A_CONNECTION_MAX]
        broker.parts.closed(client._connection)
        assert not kept
