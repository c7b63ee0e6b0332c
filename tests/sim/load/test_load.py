"""A busy broker names its heaviest clients and topics, and the drill's flood keeps its bounds.

Work takes no virtual time, so the tests add to the scheduler's saturated seconds themselves.
"""

import pytest
import trio

from broker_trio.broker.metrics.load import HEAVIEST_MAX, name_client
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.doctor.cluster_facts import BrokerSeen
from broker_trio.ops.doctor.load import judge_loads
from broker_trio.ops.drill.catalogue import FLOOD_TOPIC
from broker_trio.ops.drill.flood import BLOCK_SENDS, MESSAGE_BYTES, QUEUES, SendFlood
from broker_trio.remoting.bridge import through
from tests.sim.clients import client, numbered, send
from tests.simulated import simulated

BROKER = "b0:10911"


async def flood_from(cluster, host, blocks):
    connect = through(cluster.world.network.boot(host))
    flood = SendFlood(connect, BROKER, None, blocks * BLOCK_SENDS * MESSAGE_BYTES)
    await flood.run()
    return flood


async def create_topics(cluster, *topics):
    async with client(cluster, "creator") as mq:
        for topic in topics:
            await mq.admin.topics.put(TopicConfig(topic, QUEUES, QUEUES))


async def saturate(cluster, ratio, seconds):
    for _ in range(4 * seconds):
        await trio.sleep(0.25)
        cluster.apps["b0"]._server.dispatcher.scheduler.saturated_s += ratio / 4


def scrape(cluster, family):
    samples = cluster.apps["b0"]._samples()
    return {"".join(one.labels): one.value for one in samples if one.name == f"brokertrio_{family}"}


async def ask_doctor(cluster):
    async with client(cluster, "doctor") as mq:
        facts, _ = await mq.admin.hosts.facts(BROKER, lambda: 0)
    (finding,) = judge_loads([BrokerSeen("b0", 0, BROKER, {}, {}, facts)])
    return finding


@pytest.mark.medium
@simulated(1)
async def test_saturated_broker_names_only_those_who_are_heavy_now(cluster):
    await create_topics(cluster, FLOOD_TOPIC, "orders")
    await flood_from(cluster, "earlier", blocks=1)
    async with client(cluster, "light") as light, client(cluster, "heavy") as heavy:
        for _ in range(60):
            await light.send(FLOOD_TOPIC, b"long ago")
        await saturate(cluster, 1.0, seconds=16)
        for sender in [light, *[heavy] * 30]:
            await sender.send("orders", b"now")
        first, second = scrape(cluster, "heaviest_client_work_ratio")
        assert first.endswith(f" from {cluster.world.network.resolve('heavy')}")
        assert second.endswith(f" from {cluster.world.network.resolve('light')}")
        assert list(scrape(cluster, "heaviest_topic_messages_per_second")) == ["orders"]
        finding = await ask_doctor(cluster)
    assert finding.level == "warn"
    assert f"heaviest clients: {first} (" in finding.text
    assert "heaviest topics: orders (" in finding.text


@simulated(2)
async def test_broker_names_nobody_once_the_peak_is_over(cluster):
    await create_topics(cluster, "orders")
    await saturate(cluster, 1.0, seconds=16)
    await saturate(cluster, 0.2, seconds=16)
    await send(cluster, numbered(3), "orders")
    assert scrape(cluster, "saturation_ratio")[""] == pytest.approx(0.2, abs=0.05)
    assert scrape(cluster, "heaviest_topic_messages_per_second") == {}
    assert (await ask_doctor(cluster)).level == "ok"


@simulated(3)
async def test_refusals_alone_warn_and_only_five_topics_are_named(cluster):
    for number in range(2_000):
        cluster.parts("b0").stats.got(f"T{number}", "readers", number, 0)
    cluster.parts("b0").send.waiting.refused_full += 7
    named = list(scrape(cluster, "heaviest_topic_messages_per_second"))
    assert named == [f"T{1_999 - rank}" for rank in range(HEAVIEST_MAX)]
    assert scrape(cluster, "store_refused_total")["overload"] == 7
    assert (await ask_doctor(cluster)).level == "warn"


def test_id_of_a_client_cannot_format_an_alert_or_a_terminal():
    name = name_client("<!here>\x1b[2J\n" + "x" * 200, "shop", "10.0.0.7:5000")
    assert name == f"??here???2J?{'x' * 88} as shop from 10.0.0.7"


@pytest.mark.medium
@simulated(4)
async def test_flood_stays_within_its_bytes(cluster):
    await create_topics(cluster, FLOOD_TOPIC)
    flood = await flood_from(cluster, "drill", blocks=2)
    assert (flood.stored, flood.problem) == (2 * BLOCK_SENDS, "")
    entry_bytes = 2 * 20  # of the consume queue and of the index
    assert cluster.parts("b0").store.log.max_offset / flood.stored + entry_bytes <= MESSAGE_BYTES


@simulated(5)
async def test_flood_ends_with_its_topic_and_does_not_create_it(cluster):
    flood = await flood_from(cluster, "drill", blocks=1)
    assert "code 17" in flood.problem
    assert cluster.parts("b0").topics.get(FLOOD_TOPIC) is None
