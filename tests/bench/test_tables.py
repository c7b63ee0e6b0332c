"""Bounds each loop's longest task step with large tables, and the cost of one more topic.

Real processes on the loopback: a nameserver and a pair. All figures are CPU
time. A topic's cost is that of all processes together, from the request to what is written and
registered because of it.
"""

import time

import pytest
import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.group import SubscriptionGroupList
from broker_trio.wire.bodies.topic_config import TopicConfigList
from broker_trio.wire.frames.command import Command, Serialize
from tests.bench.harness import steps
from tests.bench.harness.servers import OurCluster
from tests.waiting import let_last

pytestmark = pytest.mark.bench

STEP_MS_MAX = 50.0
"""No step of these tables takes over 8 ms; the page of metrics in one step takes 130 ms."""
COST_RATIO_MAX = 3.0
"""One more topic costs as much with 2,000 topics as with 100. Were all of them printed for it, it
would cost 14 times as much."""
TOPICS, OFFSETS, GROUPS = 2_000, 8_000, 200
PERSIST_S = 1
QUEUES = 8
LIST = 100  # entries of one request that fills a table
FEW = 100  # topics that the larger number is compared with
SAMPLES = 20  # topics that are made one by one at each size
FOLLOW_UP_S = 1.5  # what a change leaves to be done is done by then
WHOLE_BROKER = (
    RequestCode.GET_ALL_TOPIC_CONFIG,
    RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
    RequestCode.GET_ALL_CONSUMER_OFFSET,
)


def read_steps(cluster):
    return {
        server.directory.name: steps.read(server) for server in cluster.servers if server.running
    }


class TableWork:
    """The requests that fill and read the tables, and the steps that they have caused."""

    def __init__(self, cluster, client):
        self.cluster, self.client = cluster, client
        self.made = self.sent = self.deleted = self.listed = 0
        self.rows = {}  # what went on ─▶ process ─▶ its longest task step

    async def watch(self, what, action):
        read_steps(self.cluster)
        await action()
        self.rows[what] = read_steps(self.cluster)

    async def ask(self, server, code, ext=None, body=b""):
        """A request that must succeed."""
        response = await self.client.call(server.address, Command(code, ext=ext or {}, body=body))
        assert response.code == 0, f"{code}: {response.code} {response.remark}"
        return response

    # -- filling -------------------------------------------------------------------------------

    async def make_topic(self, name):
        fields = {
            "topic": name, "defaultTopic": "TBW102", "readQueueNums": "8", "writeQueueNums": "8",
            "perm": "6", "topicFilterType": "SINGLE_TAG", "order": "false",
        }  # fmt: skip
        await self.ask(self.cluster.master, RequestCode.UPDATE_AND_CREATE_TOPIC, fields)

    async def fill_topics(self, first, last):
        for at in range(first, last, LIST):
            configs = [
                TopicConfig(topic_of(number), attributes={"+message.type": "NORMAL"})
                for number in range(at, min(at + LIST, last))
            ]
            body = encode_body(TopicConfigList(configs), Serialize.JSON)
            code = RequestCode.UPDATE_AND_CREATE_TOPIC_LIST
            await self.ask(self.cluster.master, code, body=body)

    async def fill_groups(self, first, last):
        for at in range(first, last, LIST):
            configs = [
                SubscriptionGroupConfig(f"billing-{number}")
                for number in range(at, min(at + LIST, last))
            ]
            body = encode_body(SubscriptionGroupList(configs), Serialize.JSON)
            code = RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST
            await self.ask(self.cluster.master, code, body=body)

    async def fill_offsets(self):
        async def some(numbers):
            for number in numbers:
                pair, queue = divmod(number, QUEUES)
                fields = {
                    "consumerGroup": f"billing-{pair % GROUPS}",
                    "topic": topic_of(pair % TOPICS),
                    "queueId": str(queue), "commitOffset": "0",
                }  # fmt: skip
                await self.ask(self.cluster.master, RequestCode.UPDATE_CONSUMER_OFFSET, fields)

        async with trio.open_nursery() as nursery:
            for task in range(64):
                nursery.start_soon(some, range(task, OFFSETS, 64))

    async def send_to_a_new_topic(self):
        self.sent += 1
        fields = {
            "a": "bench", "b": f"made-by-a-send-{self.sent}", "c": "TBW102", "d": "4", "e": "0",
            "f": "0", "g": "0", "h": "0", "i": "", "j": "0", "k": "false", "m": "false",
        }  # fmt: skip
        await self.ask(self.cluster.master, RequestCode.SEND_MESSAGE_V2, fields, b"hello")
        await trio.sleep(FOLLOW_UP_S)

    # -- measuring -----------------------------------------------------------------------------

    async def cost_of_a_topic(self, what):
        """CPU ms for one more topic, without what the processes take when idle."""
        await trio.sleep(FOLLOW_UP_S)
        before, began = cpu_s(read_steps(self.cluster)), time.monotonic()
        await trio.sleep(FOLLOW_UP_S)
        idle = (cpu_s(read_steps(self.cluster)) - before) / (time.monotonic() - began)
        before, began = cpu_s(read_steps(self.cluster)), time.monotonic()
        for _ in range(SAMPLES):
            self.made += 1
            await self.make_topic(f"one-more-{self.made}")
        await trio.sleep(FOLLOW_UP_S)
        self.rows[what] = read_steps(self.cluster)
        taken = cpu_s(self.rows[what]) - before - idle * (time.monotonic() - began)
        return 1e3 * taken / SAMPLES

    async def ask_for_whole_tables(self):
        """As exporters, dashboards and Apache's slaves do."""
        for code in WHOLE_BROKER:
            await self.ask(self.cluster.master, code)
        await self.ask(self.cluster.nameserver, RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER)

    async def scrape_all(self):
        """As Prometheus does."""
        for server in self.cluster.servers:
            assert await trio.to_thread.run_sync(self.cluster.get, server, "/metrics")

    async def list_more_topics(self):
        """Enough that the whole table is registered after them."""
        first = TOPICS + self.listed
        self.listed += LIST
        await self.fill_topics(first, first + LIST)
        await trio.sleep(FOLLOW_UP_S)

    async def list_more_groups(self):
        """Each with its retry topic."""
        first = GROUPS + self.listed
        self.listed += LIST
        await self.fill_groups(first, first + LIST)
        await trio.sleep(FOLLOW_UP_S)

    async def delete_a_topic(self):
        """After it the broker registers its whole table."""
        self.deleted += 1
        fields = {"topic": topic_of(self.deleted)}
        await self.ask(self.cluster.master, RequestCode.DELETE_TOPIC_IN_BROKER, fields)
        await trio.sleep(FOLLOW_UP_S)

    async def measure(self):
        """Fill the tables, and look at each of their costs."""
        await trio.sleep(2 * FOLLOW_UP_S)
        await self.fill_topics(0, FEW)
        few = await self.cost_of_a_topic("one more of few topics")
        await self.fill_topics(FEW, TOPICS)
        many = await self.cost_of_a_topic("one more of many topics")
        await self.fill_groups(0, GROUPS)
        await trio.sleep(FOLLOW_UP_S)
        read_steps(self.cluster)
        await self.fill_offsets()
        await trio.sleep(PERSIST_S)
        self.rows["offsets committed and written"] = read_steps(self.cluster)
        await self.watch("a hundred topics at once", self.list_more_topics)
        await self.watch("a hundred groups at once", self.list_more_groups)
        await self.watch("a send that makes a topic", self.send_to_a_new_topic)
        await self.watch("a topic deleted, all registered", self.delete_a_topic)
        await self.watch("whole tables asked for", self.ask_for_whole_tables)
        await self.watch("metrics scraped", self.scrape_all)
        return few, many


def topic_of(number):
    return f"orders-of-region-{number}"


def cpu_s(counted):
    """Of all processes together."""
    return sum(one["cpu_s"] for one in counted.values())


def test_large_tables_hold_no_loop_up(tmp_path):
    """Both bounds are wide, because other programs on the machine lengthen CPU time too."""

    async def measure(cluster):
        async with cluster.client() as client:
            work = TableWork(cluster, client)
            return await work.measure(), work.rows

    with OurCluster(tmp_path, is_pair=True, module=steps.MODULE) as cluster:
        (few, many), rows = trio.run(measure, cluster.start())
        for broker in cluster.brokers:
            broker.stop()
        let_last("the nameserver's work after that", FOLLOW_UP_S)
        rows["brokers left"] = read_steps(cluster)
    assert len(rows) == 10
    for what, counted in rows.items():
        longest_ms = [1e3 * one["longest_s"] for one in counted.values()]
        assert len(longest_ms) == (1 if what == "brokers left" else 3)
        assert min(longest_ms) > 0
        assert max(longest_ms) <= STEP_MS_MAX, (what, counted)
    assert 0 < many <= COST_RATIO_MAX * few
