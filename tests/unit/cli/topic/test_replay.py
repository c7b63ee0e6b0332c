"""Tests `topic replay`, and what `topic delete` says about backups."""

import shlex
import subprocess
import sys
import tracemalloc
import zlib

import pytest

from broker_trio import DelayLevel
from broker_trio.client.errors import BrokerRefused, NoAnswer
from broker_trio.model.codes import ResponseCode
from broker_trio.model.message import SysFlag
from broker_trio.ops.replay import sending
from tests.unit.cli.backup.backups import (
    HOUR_MS,
    LONG_AGO_MS,
    SEGMENT,
    MadeLog,
    back_up,
    write_backup,
)
from tests.unit.cli.backup.own_directories import own_directories  # noqa: F401 -- a fixture
from tests.unit.cli.live import live
from tests.waiting import wait_for

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def cluster():
    with live(brokers=2) as running:
        yield running


def read_records(cluster, topic, broker=None):
    return [one.record for one in cluster._rocketmq.messages(topic, broker=broker)]


def read_bodies(cluster, topic, broker=None):
    return [record.body for record in read_records(cluster, topic, broker)]


def read_queues(cluster, topic):
    queues = {}
    for broker in cluster.brokers:
        for one in read_records(cluster, topic, broker):
            kept = (one.message_id, one.body, one.keys, one.tags, one.properties.get("color"))
            queues.setdefault((broker, one.queue_id), []).append(kept)
    return queues


def send(cluster, topic, *bodies):
    cluster.run("topic", "create", topic, "--queues", "1", "--broker", "broker-a")
    cluster.run("produce", topic, stdin="".join(f"{body}\n" for body in bodies))


def test_the_command_that_delete_prints_brings_every_queue_back(cluster, tmp_path):
    async def fill(running):
        async with running.rocketmq.connect() as mq:
            for number in range(30):
                named = {"tag": f"t{number}", "keys": ["k", str(number)]}
                await mq.send("orders", str(number), properties={"color": "grün"}, **named)

    cluster.run("topic", "create", "orders", "--queues", "3", "--attributes", "+message.type=FIFO")
    cluster.do(fill)
    before = read_queues(cluster, "orders")
    assert len(before) == 6
    back_up(cluster, tmp_path, age_s=5)
    cluster.run("produce", "orders", stdin="too late\n")
    assert "have 30 of these 31" in cluster.run("topic", "delete", "orders", code=3).stderr
    printed = cluster.run("topic", "delete", "orders", "--yes").stdout
    back_up(cluster, tmp_path / "elsewhere")
    words = shlex.split(printed.partition("to bring them back: broker-trio ")[2])

    dry = cluster.json(*words, "--dry-run")
    assert (dry["missing"], dry["sent"], dry["done"]) == (30, 0, False)
    cluster.run("topic", "route", "orders", code=1)
    assert "sent 30 messages" in cluster.run(*words).stdout
    assert before == read_queues(cluster, "orders")
    config = cluster.do(lambda running: running.admin.topics.configs("orders"))["broker-b"]
    assert (config.write_queue_nums, config.attributes) == (3, {"message.type": "FIFO"})

    later = cluster.json("topic", "replay", "orders", "--backups", str(tmp_path / "elsewhere"))
    assert (later["present"], later["sent"]) == (30, 1)


def test_delete_claims_no_backup_that_it_has_not_seen(cluster, tmp_path, monkeypatch):
    def ask():
        return cluster.json("topic", "delete", "unsaved", code=3)["backup"]

    send(cluster, "unsaved", "x")
    assert "0 of these 1 messages (broker-a: it has no backup" in ask()["text"]
    other = MadeLog("unsaved")
    for _ in range(20):
        other.add(bytes(100_000))
    other.save(tmp_path)
    assert (ask()["saved"], ask()["command"]) == (0, "")
    monkeypatch.delenv("BROKER_TRIO_BACKUPS")
    assert ask()["saved"] is None


def test_recreated_and_replayed_topics_come_back_without_duplicates(cluster, tmp_path):
    send(cluster, "reborn", "first")
    cluster.run("topic", "delete", "reborn", "--yes")
    send(cluster, "reborn", "second")
    back_up(cluster, tmp_path, age_s=5)
    command = cluster.json("topic", "delete", "reborn", "--yes")["backup"]["command"]
    cluster.run(*shlex.split(command)[1:])
    assert read_bodies(cluster, "reborn") == [b"second"]
    back_up(cluster, tmp_path)
    cluster.run("topic", "replay", "reborn", "--to", "all-lives")
    assert read_bodies(cluster, "all-lives") == [b"first", b"second"]


def test_only_delivered_timers_and_committed_transactions_come_back(tmp_path):
    async def never_decide(_message):
        return None

    async def fill(running):
        await running.topic("t")
        async with running.rocketmq.connect() as mq:
            mq.answer_checks("t", never_decide, group="shop")
            async with mq.transaction("t", "committed"):
                await mq.send("t", "timer", delay="77s")
            async with mq.transaction("t", "rolled back") as sent:
                sent.roll_back()
            await mq.send("t", "level", delay=DelayLevel(5))
            await mq.send("t", "pending", delay="9h")
        await running.rocketmq.jump("2m")

    with live() as cluster:
        cluster.do(fill)
        back_up(cluster, tmp_path)
        report = cluster.json("topic", "replay", "t", "--to", "again")
        assert sorted(read_bodies(cluster, "again")) == [b"committed", b"level", b"timer"]
    assert report["undelivered"] == {"timer": 1, "transaction": 1}


def test_unusual_messages_come_back_once_and_unchanged(cluster, tmp_path):
    log = MadeLog("unusual")
    log.add(b"plain", flag=7)
    for text in (b"packed", b"packed too"):
        log.add(zlib.compress(text), sys_flag=SysFlag.COMPRESSED | SysFlag.COMPRESSION_ZLIB)
    log.add(b"")
    log.add(b"crowded", properties={"long": "x" * 32_600})
    log.add(b"no id", properties={"UNIQ_KEY": ""})
    for body in (b"delivered twice", b"delivered twice", b"same id"):
        log.add(body, properties={"UNIQ_KEY": "A", "TIMER_DELAY_SEC": "900"})
    log.add(b"given up", queue_id=-1, sys_flag=SysFlag.TRANSACTION_ROLLBACK)
    log.save(tmp_path)
    (source,) = cluster.json("topic", "replay", "unusual")["sources"]
    assert (source["repeated"], source["lost"]) == (1, 1)
    assert cluster.json("topic", "replay", "unusual")["sent"] == 0
    bodies = b"plain,packed,packed too,,crowded,no id,delivered twice,same id".split(b",")
    assert bodies == read_bodies(cluster, "unusual")
    first = read_records(cluster, "unusual")[0]
    assert (first.flag, first.properties["ORIGIN_BORN_TIMESTAMP"]) == (7, str(LONG_AGO_MS))


def test_a_message_of_the_largest_size_comes_back(tmp_path):
    log = MadeLog("large")
    log.add(b"x" * (4 << 20))
    # The made-up log has left its first, small segment empty.
    log.save(tmp_path, begin=SEGMENT, segment_bytes=64 << 20)
    with live() as cluster:
        cluster.run("topic", "replay", "large")
        assert [len(body) for body in read_bodies(cluster, "large")] == [4 << 20]


def test_a_lite_topic_keeps_its_order_across_queues_without_saved_settings(cluster, tmp_path):
    log = MadeLog("chats")
    for number in range(12):
        lite = {"__LITE_TOPIC": "room", "INNER_MULTI_DISPATCH": "%LMQ%$chats$room"}
        log.add(b"%d" % number, queue_id=number // 2 % 2, properties=lite)
    write_backup(tmp_path, bytes(log.data), [])
    assert "has the topic's settings" in cluster.run("topic", "replay", "chats").stdout
    records = read_records(cluster, "chats")
    offsets = [(int(one.body), int(one.properties["INNER_MULTI_QUEUE_OFFSET"])) for one in records]
    assert offsets == [(number, number) for number in range(12)]
    assert cluster.json("topic", "replay", "chats")["present"] == 12
    cluster.run("topic", "create", "plain")
    assert "no parent" in cluster.run("topic", "replay", "chats", "--to", "plain", code=3).stderr


def test_a_parent_gets_back_its_own_plain_messages_but_no_other_topics(cluster, tmp_path):
    log = MadeLog("rooms")
    log.add(b"plain", hour=0)
    log.add(b"lite", hour=2, properties={"__LITE_TOPIC": "room"})
    write_backup(tmp_path, bytes(log.data), [])
    for topic in ("rooms", "halls"):
        cluster.run("topic", "create", topic, "--lite")
    early = ("topic", "replay", "rooms", "--until", str(LONG_AGO_MS + HOUR_MS))
    assert "are in none" in cluster.run(*early, "--to", "halls", code=3).stderr
    cluster.run(*early)
    assert read_bodies(cluster, "rooms") == [b"plain"]
    cluster.run("topic", "replay", "rooms", "--to", "halls")
    assert sorted(read_bodies(cluster, "halls")) == [b"lite", b"plain"]


def test_a_time_range_spans_older_backups_and_names_their_gap(cluster, tmp_path):
    log = MadeLog("hours")
    first_kept_hours = {2: 0, 3: 1, 7: 5}  # By the hour of the backup.
    for hour in range(8):
        log.add(b"%d" % hour, hour=hour)
        log.end_segment()
        if hour in first_kept_hours:
            log.save(tmp_path, begin=first_kept_hours[hour] * SEGMENT, age_s=100 - 10 * hour)
    since, until = (str(LONG_AGO_MS + hour * HOUR_MS) for hour in (2, 6))
    printed = cluster.run("topic", "replay", "hours", "--since", since, "--until", until).stdout
    assert read_bodies(cluster, "hours") == [b"2", b"3", b"5", b"6"]
    assert "broker-a between two backups" in printed
    assert "broker-b has no backup" in printed
    cluster.run("topic", "replay", "hours", "--taken-before", "65s", "--to", "early")
    assert read_bodies(cluster, "early") == [b"0", b"1", b"2", b"3"]


def test_messages_of_a_broker_that_is_gone_need_a_named_one(cluster, tmp_path):
    log = MadeLog("moved", queues=4)
    for number in range(8):
        log.add(b"%d" % number, queue_id=number % 4)
    log.save(tmp_path, broker="gone")
    cluster.run("topic", "create", "moved", "--queues", "1")
    assert "--to-broker" in cluster.run("topic", "replay", "moved", code=3).stderr
    assert "merged" in cluster.run("topic", "replay", "moved", "--to-broker", "broker-b").stdout
    assert [b"%d" % number for number in range(8)] == read_bodies(cluster, "moved", "broker-b")


def test_damage_ends_the_replay_before_anything_is_sent(cluster, tmp_path):
    log = MadeLog("damaged")
    log.add(b"good")
    log.add(b"bad")
    log.data[log.data.index(b"bad")] ^= 1
    log.save(tmp_path)
    assert "body checksum" in cluster.run("topic", "replay", "damaged", code=1).stderr
    cluster.run("topic", "route", "damaged", code=1)


@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        ("typo", 1, "no message of topic typo"),
        ("t --since 1h --until 2h", 2, "later than"),
        ("%DLQ%g", 2, "--to"),
        ("SCHEDULE_TOPIC_XXXX --to t", 2, "system topic"),
    ],
)
def test_bad_requests_are_named(cluster, words, code, text):
    assert text in cluster.run("topic", "replay", *words.split(), code=code).stderr


def save_numbers(directory, topic, count):
    log = MadeLog(topic, queues=2)
    for number in range(count):
        log.add(b"%d" % number, queue_id=number % 2)
    log.save(directory)


def assert_numbers(cluster, topic, count):
    by_queue = sorted(read_records(cluster, topic), key=lambda record: record.queue_id)
    assert [*range(0, count, 2), *range(1, count, 2)] == [int(one.body) for one in by_queue]


@pytest.mark.parametrize(
    ("topic", "error", "is_stored"),
    [
        ("silent", NoAnswer("b", "timeout"), True),
        ("unconfirmed", BrokerRefused("b", ResponseCode.FLUSH_SLAVE_TIMEOUT, ""), True),
        ("busy", BrokerRefused("b", ResponseCode.SERVICE_NOT_AVAILABLE, ""), False),
        ("oversized", BrokerRefused("b", ResponseCode.MESSAGE_ILLEGAL, ""), False),
    ],
)
def test_a_failed_send_adds_no_duplicate(cluster, tmp_path, monkeypatch, topic, error, is_stored):
    errors = [error]
    request_send = sending.CopySender._request_send

    async def fail_once(*arguments):
        is_failing = bool(errors) and len(arguments[-1]) > 1  # The first waves have no batch.
        failure = errors.pop() if is_failing else None
        if is_stored or not failure:
            await request_send(*arguments)
        if failure:
            raise failure

    monkeypatch.setattr(sending.CopySender, "_request_send", fail_once)
    monkeypatch.setattr("broker_trio.client.produce.waves.RETRY_S", 0)
    save_numbers(tmp_path, topic, 30)
    if is_stored:
        cluster.run("topic", "replay", topic, code=5)
    cluster.run("topic", "replay", topic)
    assert_numbers(cluster, topic, 30)
    assert not errors


def test_progress_is_logged_without_a_terminal(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("broker_trio.cli.common.progress.LOGGED_S", 0)
    save_numbers(tmp_path, "shown", 4)
    logged = cluster.run("topic", "replay", "shown").stderr
    assert "found 4 messages" in logged
    assert "sent 4 of 4" in logged


@pytest.mark.slow
def test_a_replay_resumes_after_kill_9(cluster, tmp_path):
    save_numbers(tmp_path, "killed", 3_000)
    words = ["topic", "replay", "killed", "-n", cluster.nameservers]
    with subprocess.Popen([sys.executable, "-m", "broker_trio", *words, "--rate", "50"]) as first:
        try:
            wait_for(lambda: read_bodies(cluster, "killed"), "the first messages")
            assert "another replay" in cluster.run(*words, code=3).stderr
        finally:
            first.kill()
    assert 0 < cluster.json(*words)["present"] < 3_000
    assert_numbers(cluster, "killed", 3_000)


@pytest.mark.slow
def test_memory_does_not_follow_the_size_of_the_backup(cluster, tmp_path, monkeypatch):
    async def discard(*_arguments):
        """The brokers of this process would keep the messages in its memory."""

    monkeypatch.setattr(sending.CopySender, "_request_send", discard)
    log = MadeLog("heavy")
    for _ in range(6_400):
        log.add(bytes(10_000))
    log.save(tmp_path)
    tracemalloc.start()
    try:
        assert cluster.json("topic", "replay", "heavy")["sent"] == 6_400
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 16 << 20


def test_ctrl_c_does_not_look_as_if_nothing_was_sent(cluster, tmp_path, monkeypatch):
    async def interrupt(*_arguments, **_options):
        raise KeyboardInterrupt

    send(cluster, "stopped", "one")
    back_up(cluster, tmp_path, age_s=5)
    monkeypatch.setattr("broker_trio.cli.topic.replay.replay_topic", interrupt)
    errors = cluster.run("topic", "replay", "stopped", "--to", "elsewhere", code=1).stderr
    assert "a part of the messages may have been sent" in errors
