"""A live Apache cluster becomes ours, and ours Apache's: by a slave that follows, and `promote`.

    Apache master ── classic framing, metadata codes ──▶ our slave ── promote ──▶ our master
    our master    ── the same, behind classic.serve ───▶ Apache's slave

The steps are those of docs/operating/migrate-from-apache.md. A Java producer and a Java consumer
run through all of it and are told nothing.
"""

import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from broker_trio.model.codes import RequestCode as Code
from broker_trio.model.names import TIMER_TOPIC
from tests.interop import cache, raw
from tests.interop.clusters import (
    ServerProcess,
)
from tests.interop.driver import Driver
from tests.interop.migration import PATIENCE_S, SEGMENT, Migration
from tests.waiting import wait_for

pytestmark = pytest.mark.slow


@pytest.fixture
def migration(tmp_path: Path) -> Iterator[Migration]:
    made = Migration(tmp_path, cache.apache())
    yield made
    made.close()


def log_of(directory: Path, end: int) -> bytes:
    """The commit log's bytes as they lie in its files, up to there."""
    files = sorted((directory / "store" / "commitlog").iterdir())
    assert [int(file.name) for file in files] == [SEGMENT * at for at in range(len(files))]
    return b"".join(file.read_bytes() for file in files)[:end]


def end_of(broker: ServerProcess) -> int:
    return int(raw.runtime_info(broker.address)["commitLogMaxOffset"])


def has_finished_timers(slave: ServerProcess) -> bool:
    """Whether it has copied a timer, and knows from Apache's checkpoint that none is pending."""
    if not raw.count_stored(slave.address, TIMER_TOPIC, queues=1):
        return False
    info = raw.runtime_info(slave.address)
    return info["timerOffsetBehind"] == info["timerCongestNum"] == "0"


def say(text: str) -> None:
    """For whoever runs this with -s, or reads the report of a failure."""
    sys.stdout.write(f"\n{text}\n")


def bodies(messages: list[dict[str, Any]]) -> list[str]:
    return [str(message["body"]) for message in messages]


def test_a_live_cluster_moves_from_apache_to_ours_under_load(
    migration: Migration, driver: Driver, topic: str, group: str
) -> None:
    """Every acknowledged message is there once, the group goes on, the logs are equal."""
    apache = migration.broker("apache", "apache", "timerFlushIntervalMs=1000")  # its default
    cluster = migration.cluster(apache)
    driver.ask(cluster, "send", "sync", topic, 300, body="before", size=8_000)
    driver.ask(cluster, "send", "sync", topic, 1, body="soon", timer=1)
    driver.ask(cluster, "subscribe", group, topic, group=group)
    load = driver.start(cluster, "send", "until", topic, 0)

    ours = migration.broker("ours", "ours", follow=apache.address)
    wait_for(
        lambda: migration.status()["state"] == "following Apache",
        "a slave",
        PATIENCE_S,
    )
    refused, reported = migration.command("promote", "broker-a/1", "--yes", "--wait", "0.1")
    assert (refused, reported["verdict"]) == (3, "refused"), "two masters are refused"
    wait_for(lambda: has_finished_timers(ours), "the checkpoint after `soon`", PATIENCE_S)
    # These are for our broker to deliver. If Apache did, its log would grow after the last send.
    driver.ask(cluster, "send", "sync", topic, 1, body="delayed", delay=4)  # 30 s
    driver.ask(cluster, "send", "sync", topic, 1, body="timer", timer=35)

    # The steps of the guide: no more writes, level, off, promote.
    printed = driver.ask(
        cluster, "mqadmin", "updateBrokerConfig", "-b", apache.address, "-k", "brokerPermission",
        "-v", 4,
    )  # fmt: skip
    assert "success" in printed, printed
    begun = time.time() * 1_000
    status = migration.wait_caught_up()
    end = end_of(apache)
    assert status["log_end"] == end
    apache.stop(kill=True)
    wait_for(lambda: not migration.status()["classic"]["answers"], "a silent master", PATIENCE_S)
    code, reported = migration.command("promote", "broker-a/1", "--yes")
    assert (code, reported["verdict"]) == (0, "done"), reported
    assert reported["plan"]["loss"].startswith("nothing"), reported["plan"]
    decided = time.time() * 1_000
    assert migration.command("promote", "broker-a/1", "--yes")[1]["verdict"] == "already"

    raw.wait_for_messages(ours.address, topic, 200, PATIENCE_S)
    driver.ask(cluster, "enough", topic)
    sent = load.result(60)
    assert sent["last"] > decided, "the load went on at ours"
    say(f"no writes for at most {(sent['last'] - begun) / 1_000:.1f} s, failed {sent['failed']}")

    expected = {*sent["acked"], *(f"before{number}" for number in range(300)), "delayed0"}
    expected |= {"soon0", "timer0"}
    seen: list[str] = []

    def all_came() -> bool:
        seen[:] = bodies(driver.ask(cluster, "got", group, count=len(expected), ms=500))
        return set(seen) >= expected

    wait_for(all_came, "all messages", 90)
    driver.ask(cluster, "stop", group)
    stored = bodies(driver.ask(cluster, "pull", f"{group}-all", topic))
    assert set(stored) >= expected
    assert len(stored) == len(set(stored)), "nothing is there twice"
    assert len(seen) < 2 * len(set(seen)), "the group went on where it was"
    assert log_of(migration.directory / "ours", end) == log_of(migration.directory / "apache", end)
    ours.restart()  # with the same settings: promoted is promoted
    driver.ask(migration.cluster(ours), "send", "sync", topic, 1, body="after")


def test_promotion_after_a_clean_stop_leaves_no_loss_point(
    migration: Migration, driver: Driver, topic: str
) -> None:
    apache = migration.broker("apache", "apache")
    driver.ask(migration.cluster(apache), "send", "sync", topic, 10)
    ours = migration.broker("ours", "ours", follow=apache.address)
    migration.wait_caught_up()
    apache.stop()
    code, reported = migration.command("promote", "broker-a/1", "--yes")
    assert (code, reported["verdict"]) == (0, "done"), reported
    ours.stop()
    (state,) = (migration.directory / "ours").rglob("classic.cbor")
    assert not state.with_name("loss_points.cbor").exists()


def test_killed_apache_master_is_replaced_by_its_slave(
    migration: Migration, driver: Driver, topic: str, group: str
) -> None:
    """The uncopied part is reported, and the rest is a prefix of the master's log."""
    apache = migration.broker("apache", "apache")
    cluster = migration.cluster(apache)
    ours = migration.broker("ours", "ours", follow=apache.address)
    load = driver.start(cluster, "send", "until", topic, 0)
    wait_for(lambda: migration.status()["log_end"] > 200_000, "some 800 messages", PATIENCE_S)

    def has_topic() -> bool:
        """Tables are copied apart from the log, and late while the master is busy."""
        return topic.encode() in raw.ask(ours.address, Code.GET_ALL_TOPIC_CONFIG).body

    wait_for(has_topic, "the topic at our slave", PATIENCE_S)
    apache.stop(kill=True)
    wait_for(lambda: not migration.status()["classic"]["answers"], "a silent master", PATIENCE_S)
    driver.ask(cluster, "subscribe", group, topic, group=group)
    read = bodies(driver.ask(cluster, "got", group, count=500, ms=30_000))
    assert len(read) >= 500, "the slave serves reads while there is no master"
    _, planned = migration.command("promote", "broker-a/1", "--dry-run")
    words = () if planned["verdict"] == "planned" else ("--accept-loss", "--reason", "it is gone")
    begun = time.monotonic()
    code, reported = migration.command("promote", "broker-a/1", "--yes", *words)
    took = time.monotonic() - begun
    assert code == 0, reported
    assert (
        "is unknown" in reported["plan"]["loss"]
        or "known to have stored" in reported["plan"]["loss"]
    )
    end = reported["status"]["log_end"]
    raw.wait_for_messages(ours.address, topic, 200, PATIENCE_S)
    driver.ask(cluster, "enough", topic)
    sent = load.result(60)
    say(f"promote took {took:.2f} s, lost it says: {reported['plan']['loss']}")
    assert log_of(migration.directory / "ours", end) == log_of(migration.directory / "apache", end)
    stored = set(bodies(driver.ask(cluster, "pull", f"{group}-all", topic)))
    wait_for(lambda: set(bodies(driver.ask(cluster, "got", group, ms=500))) >= stored, "all read")
    driver.ask(cluster, "stop", group)
    tail = b"".join(
        file.read_bytes()
        for file in sorted((migration.directory / "apache" / "store" / "commitlog").iterdir())
    )[end:]
    missing = set(sent["acked"]) - stored
    assert all(body.encode() in tail for body in missing), "lost is what it had not copied, no more"


def test_apache_s_slave_follows_our_master_and_back(
    migration: Migration, driver: Driver, topic: str, group: str
) -> None:
    """From the first byte on, with topics, groups and offsets; Apache's is the master then."""
    ours = migration.broker("ours", "ours", serve="true")
    cluster = migration.cluster(ours)
    driver.ask(cluster, "send", "sync", topic, 300, body="one", size=8_000)
    driver.ask(cluster, "subscribe", group, topic, group=group)
    driver.ask(cluster, "got", group, count=300)
    driver.ask(cluster, "stop", group)
    slave = migration.broker("apache", "apache", "brokerRole=SLAVE", "brokerId=1")
    load = driver.start(cluster, "send", "until", topic, 0)
    wait_for(lambda: end_of(ours) > 2 * SEGMENT + SEGMENT // 4, "a third segment", 120)
    driver.ask(cluster, "enough", topic)
    acked = load.result(60)["acked"]
    end = end_of(ours)
    wait_for(lambda: end_of(slave) == end, "equal logs", PATIENCE_S)
    assert log_of(migration.directory / "ours", end) == log_of(migration.directory / "apache", end)
    assert len(list((migration.directory / "apache" / "store" / "commitlog").iterdir())) > 2

    def tables_came() -> bool:
        body = raw.ask(slave.address, Code.GET_ALL_CONSUMER_OFFSET).body
        groups = raw.ask(slave.address, Code.GET_ALL_SUBSCRIPTIONGROUP_CONFIG).body
        topics = raw.ask(slave.address, Code.GET_ALL_TOPIC_CONFIG).body
        return (
            f"{topic}@{group}".encode() in body
            and group.encode() in groups
            and (topic.encode() in topics)
        )

    wait_for(tables_came, "the tables", 90)
    ours.stop()
    slave.stop()
    master = migration.broker("apache", "apache", "brokerRole=ASYNC_MASTER", "brokerId=0")
    cluster = migration.cluster(master)
    stored = bodies(driver.ask(cluster, "pull", f"{group}-all", topic))
    assert sorted(stored) == sorted([*acked, *(f"one{number}" for number in range(300))])
    driver.ask(cluster, "send", "sync", topic, 5, body="two")
    driver.ask(cluster, "subscribe", group, topic, group=group)
    got = bodies(driver.ask(cluster, "got", group, count=len(acked) + 5))
    assert {f"two{number}" for number in range(5)} <= set(got)
    assert not {f"one{number}" for number in range(300)} & set(got), "the group's offsets came"
