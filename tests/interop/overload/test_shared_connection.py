"""A process that floods a pair whose slave is behind still consumes in order, and commits.

Shop.java and ../go/shop take `NAMESERVER ROWS STATES COUNT`, and use one connection. They begin a
transaction on the topic ROWS, and print `@ready`. After a line on their input they send COUNT rows
without waiting, and commit. Only then their orderly consumer of STATES goes on, whose group has the
same name. It pulls a few messages at a time, and prints each after an `@`.
"""

import pytest

from broker_trio.client import blocking
from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.overload.senders import GO, JAVA_4, JAVA_5, frozen, shop_of
from tests.interop.pairs import Pair
from tests.waiting import wait_for

ROWS = 15_000  # Of 2,000 bytes, as many as Java has in flight of small ones.
STATES = [str(number) for number in range(100)]
SLAVE_TIMEOUT_S = 60


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    patient = {"BROKER_TRIO__REPLICATION__SLAVE_TIMEOUT_MS": str(1_000 * SLAVE_TIMEOUT_S)}
    started = Pair(tmp_path_factory.mktemp("pair"), settings=patient).start()
    yield started
    started.stop()


@pytest.fixture
def mq(pair):
    with blocking.connect(pair.nameserver.address) as client:
        yield client


def find_committed(pair, name):
    header = {"consumerGroup": name, "topic": name, "queueId": 0}
    return int(raw.ask(pair.a.address, RequestCode.QUERY_CONSUMER_OFFSET, header).ext["offset"])


def find_decided(mq, topic):
    """Return the offset of the transaction's message."""
    puller = mq.client.pull("inspector")
    (queue,) = mq.wait(puller.queues, topic)
    offset = 0
    while messages := mq.wait(puller.pull, queue, offset).messages:
        for message in messages:
            if message.body == b"decided":
                return offset
            offset += 1
    raise AssertionError(f"the transaction is not among {offset} messages")


@pytest.mark.parametrize("client", [JAVA_4, JAVA_5, GO])
def test_only_the_sends_wait_for_the_slave(pair, mq, topic, tmp_path, client):
    states = f"{topic}-states"
    for name in (topic, states):
        done = pair.command("topic", "create", name, "--queues", "1")
        assert done.returncode == 0, done.stderr
    for state in STATES:
        mq.send(states, state)
    with shop_of(client, pair.nameserver.address, topic, states, ROWS, tmp_path) as shop:
        with frozen(pair.b.pid):
            shop.begin()
            wait_for(
                lambda: find_committed(pair, states) > len(STATES) / 2,
                "the consumer's commits",
                SLAVE_TIMEOUT_S / 2,
            )
            assert [shop.read_line() for _ in STATES] == STATES
        if client != GO:
            assert shop.wait_for_failures().count == 0
        wait_for(lambda: raw.count_stored(pair.a.address, topic, 1) > ROWS, "all rows")
    assert raw.count_stored(pair.a.address, topic, 1) == ROWS + 1
    assert find_decided(mq, topic) < ROWS / 2
