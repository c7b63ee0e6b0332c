"""The broker's samples: what a scrape shows of a real store and real tables on a simulated disk."""

import random
from collections.abc import AsyncIterator

import pytest
import trio
from prometheus_client.parser import text_string_to_metric_families

from broker_trio.broker.assembly import BrokerParts
from broker_trio.broker.config import BrokerConfig, ReplicationSection
from broker_trio.broker.consume.members import Channel, OnlineGroup
from broker_trio.broker.metrics.client_samples import client_samples
from broker_trio.broker.metrics.remoting_samples import (
    latency_samples,
    processor_name,
    rebinned,
    remoting_samples,
)
from broker_trio.broker.metrics.samples import broker_samples, process_samples, recovery_samples
from broker_trio.metrics.catalogue import CATALOGUE
from broker_trio.metrics.collector import (
    PAUSE,
    Distribution,
    Identity,
    MetricsCollector,
    Sample,
)
from broker_trio.metrics.exposition import Exposition
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.hosts import encode_host
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.stats import LATENCY_BOUNDS_S, RemotingStats
from broker_trio.runtime.histogram import CREATE_MILLISECONDS, PUT_SECONDS, RPC_MILLISECONDS
from broker_trio.runtime.seams import Usage
from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY
from broker_trio.store.log.scan import RecoveryProgress
from broker_trio.store.store import Draft, Store
from tests.unit.broker.fakes import FakeSession

HOST = "10.0.0.1:10911"
CONFIG = BrokerConfig(store=TINY, nameservers=("10.0.0.9:9876",))
USAGE = Usage(total=100, free=40)
G_IN_ORDERS = ("orders", "g", "false", "false")  # the labels of a lag
Values = dict[tuple[str, ...], float]


@pytest.fixture
async def parts(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> AsyncIterator[BrokerParts]:
    disk, clock, entropy = SimDisk(random.Random(1)), ManualClock(1_000_000), random.Random(2)
    store = Store(disk, clock, entropy, TINY, encode_host(HOST))
    await nursery.start(store.run)
    made = BrokerParts(
        clock, disk, entropy, CONFIG, HOST, store, RemotingClient(), tls_expiries=dict, access=None
    )
    made.topics.create_system_topics("DefaultCluster", "broker-a")
    made.topics.put(TopicConfig("orders", 2, 2))
    yield made
    nursery.cancel_scope.cancel()


def put(parts: BrokerParts, queue_id: int, count: int) -> None:
    """Messages as a send would store and count them."""
    for _ in range(count):
        parts.store.appender.append(
            Draft("orders", queue_id, b"hello", b"", 0, 0, 0, encode_host(HOST), 0)
        )
    parts.store.write_out()
    parts.stats.topic("orders").puts += count


def commit(parts: BrokerParts, group: str, topic: str, queue_id: int, offset: int) -> None:
    """As a group that there is."""
    parts.groups.find_or_create(group)
    parts.offsets.commit(group, topic, queue_id, offset)


def values(parts: BrokerParts, now_ms: int = 1_000_000) -> Values:
    """Plain samples of a scrape, under (family, label, …)."""
    return {
        (found.name, *found.labels): found.value
        for found in broker_samples(parts, USAGE, now_ms)
        if not isinstance(found.value, Distribution)
    }


async def test_every_sample_is_in_the_catalogue(parts: BrokerParts) -> None:
    """The whole page of a broker with messages, a group and connections parses and is listed."""
    put(parts, 0, 3)
    commit(parts, "g", "orders", 0, 1)
    parts.stats.got("orders", "g", 1, 100)
    remoting = RemotingStats()
    remoting.answered(RequestCode.SEND_MESSAGE_V2, 0, 0.002)
    remoting.answered(424_242, 3, 0.002)
    remoting.answered(RequestCode.PULL_MESSAGE, 2, 0.002)
    await parts.ages.poll()
    sources = [
        lambda: process_samples(CONFIG, HOST, ready=True),
        lambda: broker_samples(parts, USAGE, 1_000_000),
        lambda: remoting_samples(remoting, parts.dispatcher()),
    ]
    collector = MetricsCollector(Identity("c", "broker", "broker-a"), sources)
    text = (await Exposition(collector).page()).decode()
    names = {
        parsed.name + ("_total" if parsed.type == "counter" else "")
        for parsed in text_string_to_metric_families(text)
    }
    assert names <= CATALOGUE.keys()
    assert {"rocketmq_messages_in_total", "brokertrio_commitlog_offset_bytes"} <= names


async def test_lag_is_there_without_any_consumer_connected(parts: BrokerParts) -> None:
    """What the group committed against what the queues hold, also those without an offset."""
    put(parts, 0, 5)
    put(parts, 1, 7)
    commit(parts, "g", "orders", 0, 2)
    parts.offsets.pulled("g", "orders", 0, 4)
    found = values(parts)
    assert found["rocketmq_consumer_lag_messages", *G_IN_ORDERS] == 10
    assert found["rocketmq_consumer_inflight_messages", *G_IN_ORDERS] == 2
    assert found["rocketmq_consumer_ready_messages", *G_IN_ORDERS] == 8
    assert found["brokertrio_consumer_offset", "orders", "g"] == 2
    assert found["brokertrio_topic_offset", "orders"] == 12
    assert found["rocketmq_messages_in_total", "orders", "normal", "false"] == 12


def sized(parts: BrokerParts) -> dict[tuple[str, ...], tuple[tuple[int, ...], float]]:
    """Counts and bytes of the size histograms by topic and type."""
    return {
        found.labels[:2]: found.value
        for found in broker_samples(parts, USAGE, 1_000_000)
        if found.name == "rocketmq_message_size" and isinstance(found.value, Distribution)
    }


async def test_messages_are_counted_by_type_and_size(parts: BrokerParts) -> None:
    """The topic's declared type, and delays by the messages themselves; sums are of each type."""
    stats = parts.stats.topic("orders")
    stats.puts, stats.put_bytes = 5, 7_000
    stats.note_large(1, 4_096)
    stats.note_delayed(100)
    stats.note_delayed(5_000)
    stats.note_large(1, 5_000)
    found = values(parts)
    assert found["rocketmq_messages_in_total", "orders", "normal", "false"] == 3
    assert found["rocketmq_messages_in_total", "orders", "delay", "false"] == 2
    assert found["rocketmq_throughput_in_total", "orders", "delay", "false"] == 5_100
    assert sized(parts)["orders", "normal"] == ((2, 1, 0, 0, 0, 0, 0), 1_900)
    assert sized(parts)["orders", "delay"] == ((1, 0, 1, 0, 0, 0, 0), 5_100)
    for declared, kind in (("FIFO", "fifo"), ("DELAY", "normal"), ("TRANSACTION", "normal")):
        attributes = {"message.type": declared}
        parts.topics.put(TopicConfig("orders", 2, 2, attributes=attributes))
        found = values(parts)
        assert found["rocketmq_messages_in_total", "orders", kind, "false"] == 3
        assert found["rocketmq_messages_in_total", "orders", "delay", "false"] == 2


async def test_watermarks_count_waiting_requests(parts: BrokerParts) -> None:
    """Tasks by processor, and sends that wait for their fsync, under RocketMQ's names."""
    stats = RemotingStats()
    stats.wait("query", 1)
    stats.wait("query", 1)
    stats.wait("query", -1)
    stats.wait("pull", 1)
    stats.wait("pull", -1)
    shown = remoting_samples(stats, parts.dispatcher())
    found = {one.labels[-1]: one.value for one in shown if "water" in one.name}
    assert found == {"query_message": 1, "pull": 0}
    put(parts, 0, 1)
    parts.store.when_durable(parts.store.log.max_offset, lambda _: None)
    assert values(parts)["rocketmq_processor_watermark", "async_put"] == 1


async def test_system_groups_and_retries_are_labelled_as_in_rocketmq(
    parts: BrokerParts,
) -> None:
    """A group that brokers use makes a series a system's; what groups try again is no traffic."""
    system = "CID_RMQ_SYS_x"
    put(parts, 0, 1)
    parts.stats.topic("%RETRY%g").puts += 1
    for group, topic in ((system, "orders"), ("g", "orders"), ("g", "%RETRY%g"), ("g", "%DLQ%g")):
        commit(parts, group, topic, 0, 0)
        parts.stats.got(topic, group, 1, 100)
    found = values(parts)
    for family in ("messages_out_total", "throughput_out_total"):
        shown = {key[1:] for key in found if key[0] == f"rocketmq_{family}"}
        assert shown == {("orders", system, "true"), ("orders", "g", "false")}
    assert not [key for key in found if "_in_total" in key[0] and "%RETRY%g" in key]
    assert ("rocketmq_consumer_lag_messages", "orders", system, "false", "true") in found
    assert ("rocketmq_consumer_lag_messages", "%RETRY%g", "g", "true", "false") in found
    assert ("rocketmq_send_to_dlq_messages_total", "%RETRY%g", "g", "false") in found


async def test_clients_are_counted_by_bounded_labels(parts: BrokerParts) -> None:
    ways = {"CONSUME_PASSIVELY": "push", "CONSUME_ACTIVELY": "pull", "nonsense": "unknown"}
    for way in ways:
        parts.sessions.consumers[way] = OnlineGroup(way, way, "CLUSTERING", "x")
    channels = parts.sessions.consumers["CONSUME_PASSIVELY"].channels
    for number in range(1_600):
        channels[str(number)] = Channel(FakeSession(), str(number), 3, 493, 0.0, 0)
    for way, language, version in (("CONSUME_ACTIVELY", 0, 120), ("nonsense", 99, 1 << 30)):
        channel = Channel(FakeSession(), "c", language, version, 0.0, 0)
        parts.sessions.consumers[way].channels["c"] = channel
    shown = list(client_samples(parts.sessions))
    assert [one for one in shown if one is PAUSE] == [PAUSE] * 6
    assert {one.labels: one.value for one in shown if one is not PAUSE} == {
        ("CONSUME_PASSIVELY", "python", "v5_4_0", "push", "remoting", "false"): 1_600,
        ("CONSUME_ACTIVELY", "java", "v3", "pull", "remoting", "false"): 1,
        ("nonsense", "unknown", "higher_version", "unknown", "remoting", "false"): 1,
    }


async def test_requests_turned_away_are_counted_by_their_responses(parts: BrokerParts) -> None:
    """Those of a processor together; what is listed is what a broker serves."""
    stats = RemotingStats()
    for code in (RequestCode.QUERY_MESSAGE, RequestCode.GET_MAX_OFFSET, RequestCode.PULL_MESSAGE):
        stats.answered(code, ResponseCode.SYSTEM_BUSY, 0.1)
        stats.answered(code, 0, 0.1)
    stats.answered(424_242, ResponseCode.REQUEST_CODE_NOT_SUPPORTED, 0.1)
    dispatcher, family = parts.dispatcher(), "brokertrio_requests_rejected_total"
    shown = {s.labels: s.value for s in remoting_samples(stats, dispatcher) if s.name == family}
    assert shown == {
        ("query_message", "flow_control"): 2,
        ("pull", "flow_control"): 1,
        ("unknown", "unsupported"): 1,
    }
    processors = {processor_name(route.processor) for route in dispatcher.routes.values()}
    expected = {(name, "flow_control") for name in processors} | {("unknown", "unsupported")}
    assert set(CATALOGUE[family].known) == expected


async def test_topics_and_groups_made_on_request_are_timed(parts: BrokerParts) -> None:
    """By how it ended, in RocketMQ's buckets."""
    stats = RemotingStats()
    stats.answered(RequestCode.UPDATE_AND_CREATE_TOPIC, 0, 0.05)
    stats.answered(RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, 0, 2.0)
    stats.answered(RequestCode.UPDATE_AND_CREATE_TOPIC, 29, 0.001)
    stats.answered(RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, 0, 0.004)
    found = {
        (one.name.split("_create")[0], *one.labels): one.value
        for one in remoting_samples(stats, parts.dispatcher())
        if "_create_" in one.name and isinstance(one.value, Distribution)
    }
    assert found["rocketmq_topic", "success", "false"] == ((0, 1, 0, 1, 0, 0), 2_050)
    assert found["rocketmq_topic", "failure", "false"] == ((1, 0, 0, 0, 0, 0), 1)
    assert found["rocketmq_consumer_group", "success"] == ((1, 0, 0, 0, 0, 0), 4)
    assert found["rocketmq_consumer_group", "failure"] == ((0,) * 6, 0)


async def test_a_deleted_group_has_no_lag(parts: BrokerParts) -> None:
    """`mqadmin deleteSubGroup` leaves its offsets, which no alert may go by; they count again for a
    new group of the name."""
    put(parts, 0, 5)
    commit(parts, "g", "orders", 0, 2)
    parts.groups.delete("g")
    assert [key for key in values(parts) if "g" in key] == []
    parts.groups.find_or_create("g")
    assert values(parts)["rocketmq_consumer_lag_messages", *G_IN_ORDERS] == 3


async def test_lag_is_never_below_zero(parts: BrokerParts) -> None:
    """A group that committed beyond the end has no lag."""
    put(parts, 0, 1)
    commit(parts, "g", "orders", 0, 9)
    assert values(parts)["rocketmq_consumer_lag_messages", *G_IN_ORDERS] == 0


async def test_series_vanish_with_topic_and_group(parts: BrokerParts) -> None:
    """After a topic is deleted no sample carries its name."""
    put(parts, 0, 1)
    commit(parts, "g", "orders", 0, 0)
    assert any("orders" in key for key in values(parts))
    parts.topics.delete("orders")
    parts.offsets.delete_topic("orders")
    parts.stats.forget_topics({"orders"})
    await parts.store.queues.delete_topic("orders")
    assert [key for key in values(parts) if "orders" in key] == []


async def test_positions_of_the_log_tell_written_from_durable(parts: BrokerParts) -> None:
    """Bytes that are written and not flushed show as the difference, until the flush."""
    put(parts, 0, 2)
    found = values(parts)
    end = found["brokertrio_commitlog_offset_bytes", "max"]
    assert end > 0
    behind = found["rocketmq_storage_flush_behind_bytes", "local", "disk"]
    assert end - found["brokertrio_commitlog_offset_bytes", "flushed"] == behind
    await parts.store.wait_flushed(int(end))
    assert values(parts)["rocketmq_storage_flush_behind_bytes", "local", "disk"] == 0
    assert found["brokertrio_store_filesystem_avail_bytes", "commitlog"] == 40


async def test_ages_grow_between_polls(parts: BrokerParts) -> None:
    """The moment of storing is remembered, the age is made at the scrape."""
    put(parts, 0, 2)
    commit(parts, "g", "orders", 0, 0)
    await parts.ages.poll()
    family = "rocketmq_consumer_lag_latency_milliseconds"
    assert values(parts, 1_000_500)[family, *G_IN_ORDERS] == 500
    assert values(parts, 1_060_000)[family, *G_IN_ORDERS] == 60_000
    reserve = ("rocketmq_storage_message_reserve_time_milliseconds", "local", "disk")
    assert values(parts, 1_000_500)[reserve] == 500
    commit(parts, "g", "orders", 0, 2)
    assert values(parts)[family, *G_IN_ORDERS] == 0


async def test_a_group_that_was_level_has_an_age_from_the_last_mark(parts: BrokerParts) -> None:
    """What came after the mark is at most as old as the mark, and that is reported."""
    put(parts, 0, 2)
    commit(parts, "g", "orders", 0, 2)
    await parts.ages.poll()
    await parts.ages.mark()
    put(parts, 0, 1)
    for family in (
        "rocketmq_consumer_lag_latency_milliseconds",
        "rocketmq_consumer_queueing_latency_milliseconds",
    ):
        assert values(parts, 1_000_700)[family, *G_IN_ORDERS] == 700


async def test_dead_letters_are_there_before_the_first_one(parts: BrokerParts) -> None:
    """Born at 0 with the group's first pull or offset, so that a rate sees the first; once each."""
    family = "rocketmq_send_to_dlq_messages_total"
    assert not any(key[0] == family for key in values(parts))
    commit(parts, "g", "orders", 0, 0)  # all that a restarted broker knows
    commit(parts, "g", "%RETRY%g", 0, 0)
    parts.stats.got("orders", "h", 1, 100)
    labels = [("orders", "g", "false"), ("%RETRY%g", "g", "false"), ("orders", "h", "false")]
    found = {key[1:]: value for key, value in values(parts).items() if key[0] == family}
    assert found == dict.fromkeys(labels, 0)
    parts.stats.group_topic("g", "orders").dead_letters += 1
    found = {key[1:]: value for key, value in values(parts).items() if key[0] == family}
    assert found == {labels[0]: 1, labels[1]: 0, labels[2]: 0}
    every = [one.labels for one in broker_samples(parts, USAGE, 0) if one.name == family]
    assert len(every) == len(set(every)) == 3


async def test_unknown_age_is_absent_not_zero(parts: BrokerParts) -> None:
    """A lag in messages whose first message was not read yet has no age: unknown is absent."""
    put(parts, 0, 2)
    commit(parts, "g", "orders", 0, 0)
    shown = values(parts)
    assert shown["rocketmq_consumer_lag_messages", *G_IN_ORDERS] == 2
    names = {key[0] for key in shown}
    assert "rocketmq_consumer_lag_latency_milliseconds" not in names
    assert "rocketmq_consumer_queueing_latency_milliseconds" not in names


async def test_a_nameserver_that_never_answered_is_not_registered(parts: BrokerParts) -> None:
    """0, and no time of a success that never was."""
    found = values(parts)
    assert found["brokertrio_nameserver_registered", "10.0.0.9:9876"] == 0
    assert not any("last_success" in key[0] for key in found)


def test_not_ready_is_reported_from_the_start() -> None:
    """While the store recovers there are few figures, and the gate reads 0."""
    found = {s.name: s for s in process_samples(CONFIG, HOST, ready=False)}
    assert found["brokertrio_ready"].value == 0
    assert found["brokertrio_broker_info"].labels == ("0", "master", HOST)
    found = {s.name: s for s in process_samples(CONFIG, HOST, ready=False, role="slave")}
    assert found["brokertrio_broker_info"].labels == ("1", "slave", HOST)


@pytest.mark.parametrize("role", ["master", "slave", "joining"])
def test_alerts_find_one_name_of_a_replica_in_every_role(role: str) -> None:
    paired = BrokerConfig(replication=ReplicationSection(peer="mq-1:10911", replica_id=2))
    for config, name in ((paired, "broker-a/2"), (BrokerConfig(), "broker-a")):
        found = {s.name: s for s in process_samples(config, HOST, ready=False, role=role)}
        assert found["brokertrio_replica_info"].labels == (name,)


def test_a_long_recovery_says_how_far_it_is() -> None:
    """The running phase and its share; at the end 1, so that nobody takes it for stuck."""
    progress = RecoveryProgress()
    progress.begin("writing the tail again", 200)
    progress.bytes_done = 50
    labels = ("writing_the_tail_again",)
    assert list(recovery_samples(progress)) == [
        Sample("brokertrio_store_recovery_ratio", 0.25, labels)
    ]
    progress.begin("done", 0)
    assert list(recovery_samples(progress)) == [
        Sample("brokertrio_store_recovery_ratio", 1.0, ("done",))
    ]


def test_held_pulls_do_not_spoil_the_latency_of_pulls() -> None:
    """A pull that waited for a message counts as long polling, and not as a slow pull."""
    stats = RemotingStats()
    stats.answered(RequestCode.PULL_MESSAGE, 0, 0.0002)
    stats.answered(RequestCode.PULL_MESSAGE, 19, 15.0, parked=True)
    stats.answered(RequestCode.SEND_MESSAGE_V2, 0, 0.004)
    stats.answered(RequestCode.SEND_BATCH_MESSAGE, 0, 0.2, parked=True)
    found = {(s.name, *s.labels): s.value for s in latency_samples(stats.by_code)}
    pulls = found[("brokertrio_pull_duration_seconds",)]
    sends = found[("brokertrio_store_put_duration_seconds",)]
    assert isinstance(pulls, Distribution)
    assert isinstance(sends, Distribution)
    assert (sum(pulls.counts), pulls.total) == (1, 0.0002)
    assert (sum(sends.counts), sends.total) == (2, pytest.approx(0.204))
    held = found[
        "rocketmq_rpc_latency_milliseconds",
        "remoting",
        "pull_message",
        "pull_not_found",
        "true",
        "success",
    ]
    assert isinstance(held, Distribution)
    assert (held.counts[-1], held.total) == (1, 15_000)


@pytest.mark.parametrize("value", [0.0, 0.0005, 0.0007, 0.003, 0.0065, 0.02, 1.5, 2.2, 9.0, 60.0])
def test_coarser_buckets_agree_with_counting_in_them(value: float) -> None:
    """Adding fine buckets up gives what a histogram of the coarse bounds would have counted."""
    stats = RemotingStats()
    stats.answered(RequestCode.SEND_MESSAGE_V2, 0, value)
    (fine,) = (code.buckets for code in stats.by_code.values())
    in_ms = (RPC_MILLISECONDS, CREATE_MILLISECONDS)
    for bounds in (PUT_SECONDS, *[tuple(bound / 1_000 for bound in each) for each in in_ms]):
        expected = [0] * (len(bounds) + 1)
        expected[next((i for i, b in enumerate(bounds) if value <= b), len(bounds))] = 1
        assert rebinned(fine, bounds) == tuple(expected)


def test_all_sets_of_bounds_are_among_the_fine_ones() -> None:
    """Otherwise adding up would be wrong without anybody noticing."""
    assert set(PUT_SECONDS) <= set(LATENCY_BOUNDS_S)
    for bounds_ms in (RPC_MILLISECONDS, CREATE_MILLISECONDS):
        assert {bound / 1_000 for bound in bounds_ms} <= set(LATENCY_BOUNDS_S)
