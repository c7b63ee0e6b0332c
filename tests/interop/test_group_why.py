"""Stages the causes of `group why` with Java's push consumer, at our pair and at Apache."""

import json
import shlex
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.interop import cache
from tests.interop.clusters import Cluster
from tests.interop.driver import Driver
from tests.interop.pairs import Pair
from tests.interop.secured.site import SECRET, secured_site
from tests.unit.cli.commands import invoke
from tests.waiting import wait_for

EXPIRING = {  # a full segment is deleted at once; only the test of retention fills one
    "COMMIT_LOG_SEGMENT_BYTES": str(1 << 20),
    "MESSAGE_SIZE_MAX": str(256 << 10),
    "RESERVE_BYTES": str(256 << 10),
    "WHEN_DISK_FULL": "delete",
    "RETENTION_HOURS": "0",
    "RETENTION_INTERVAL_MS": "500",
    "DELETE_WHEN_HOURS": str(list(range(24))),
}


class Stage:
    """One topic and one group of a cluster, and their Java consumers."""

    def __init__(self, java: Driver, cluster: Any, topic: str, group: str) -> None:
        self.java, self.cluster, self.topic, self.group = java, cluster, topic, group
        self.members: list[str] = []

    def run(self, *words: str, code: int | None = 0) -> str:
        return invoke(*words, "-n", self.cluster.nameserver, code=code).stdout

    def send(self, count: int, **options: object) -> list[dict[str, Any]]:
        return self.java.ask(self.cluster, "send", "sync", self.topic, count, **options)

    def join(self, topic: str = "", **options: object) -> None:
        self.members.append(name := f"{self.group}-{len(self.members)}")
        words = ("subscribe", name, topic or self.topic)
        self.java.ask(self.cluster, *words, group=self.group, **options)

    def leave(self) -> None:
        for job in [self.java.start(self.cluster, "stop", name) for name in self.members]:
            job.result(60)
        self.members.clear()

    def consume_one_and_leave(self) -> None:
        self.send(1)
        self.join()
        self.java.ask(self.cluster, "got", self.members[0], count=1)
        self.leave()

    def causes(self, *kinds: str) -> list[dict[str, Any]]:
        """Wait until the diagnosis has exactly these causes."""
        found: list[dict[str, Any]] = []

        def has_them() -> bool:
            text = self.run("group", "why", self.group, "--stuck-after", "2s", "--json", code=None)
            found[:] = json.loads(text)["causes"] if text else [{"kind": "no diagnosis"}]
            return list(kinds) == [one["kind"] for one in found]

        try:
            wait_for(has_them, f"the causes {kinds}", 90)
        finally:
            print(found)  # noqa: T201 - shown after a failure
        return found


@pytest.fixture(scope="module")
def java(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Driver]:
    """Servers without accounts ignore its signature. Only a secured one knows the viewer."""
    account = ("-Daccount.user=viewer", f"-Daccount.secret={SECRET}")
    driver = Driver(cache.java_class_path(), tmp_path_factory.mktemp("java"), properties=account)
    yield driver
    driver.close()


@pytest.fixture(scope="module")
def shared_pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    settings = {f"BROKER_TRIO__STORE__{name}": value for name, value in EXPIRING.items()}
    pair = Pair(tmp_path_factory.mktemp("pair"), settings=settings).start()
    yield pair
    pair.stop()


@pytest.fixture(params=["ours", "apache"])
def stage(request: pytest.FixtureRequest, java: Driver, topic: str, group: str) -> Iterator[Stage]:
    """The topic has one queue."""
    fixture: Callable[[str], Any] = request.getfixturevalue
    cluster: Cluster = (
        fixture("shared_pair").cluster if request.param == "ours" else fixture("apache")
    )
    found = Stage(java, cluster, topic, group)
    found.run("topic", "create", topic, "--queues", "1")
    wait_for(lambda: found.run("topic", "route", topic, code=None), "the route")
    yield found
    found.leave()


only_ours = pytest.mark.parametrize("stage", ["ours"], indirect=True)


def test_a_working_member_is_healthy_and_a_second_one_idle(stage: Stage) -> None:
    stage.send(3, tag="paid")
    stage.join(filter="paid")
    stage.java.ask(stage.cluster, "got", stage.members[0], count=3)
    stage.causes()
    stage.join(filter="paid")
    wait_for(lambda: len(stage.causes("idle_members")[0]["evidence"]) == 1, "one idle member")


def test_nobody_online(stage: Stage) -> None:
    stage.consume_one_and_leave()
    stage.send(2)
    assert stage.causes("nobody_online")[0]["level"] == "fail"


@only_ours
def test_a_misspelt_topic_of_a_new_group(stage: Stage) -> None:
    stage.join(stage.topic[:-1])
    assert f"is {stage.topic}" in stage.causes("unknown_topic")[0]["text"]


def test_members_with_different_filters(stage: Stage) -> None:
    stage.run("topic", "change", stage.topic, "--queues", "2")
    for tag in ("new", "paid"):
        stage.send(1, tag=tag)
        stage.join(filter=tag)
    evidence = " ".join(stage.causes("subscriptions_differ")[0]["evidence"])
    assert "'new'" in evidence
    assert "'paid'" in evidence


def test_a_filter_that_matches_nothing(stage: Stage) -> None:
    stage.send(3, tag="paid")
    stage.join(filter="Paid")
    assert stage.causes("filter_matches_nothing")[0]["evidence"] == ["recent tags: paid"]


def test_a_hanging_listener_is_named_with_its_pid(stage: Stage) -> None:
    stage.send(2)
    stage.join(hang=1, pid=1)
    assert f", pid {stage.java.pid})" in stage.causes("stuck_member")[0]["text"]


def test_a_failing_message_blocks_an_ordered_queue(stage: Stage) -> None:
    (sent,) = stage.send(1)
    stage.join(ordered=1, fail=1_000_000)
    (cause,) = stage.causes("blocked_queue")
    assert sent["msgId"] in cause["text"]
    assert f"message get {sent['msgId']} --topic" in cause["advice"]
    assert sent["msgId"] in stage.run("message", "get", sent["msgId"], "--topic", stage.topic)


@only_ours
@pytest.mark.parametrize("count", [900, 1_500])
def test_the_advised_reset_frees_an_ordered_queue(stage: Stage, count: int) -> None:
    """Java's consumer stops pulling at 1,000 waiting messages."""
    stage.run("message", "send", stage.topic, "poison")
    stage.send(count)
    stage.join(ordered=1, by_body=1)
    (cause,) = stage.causes("blocked_queue")
    words = shlex.split(cause["evidence"][-1].partition("broker-trio ")[2])
    stage.run(*words[: words.index("--to-offset") + 2], "--yes")

    def has_caught_up() -> bool:
        return json.loads(stage.run("group", "why", stage.group, "--json", code=None))["lag"] == 0

    wait_for(has_caught_up, "the group has consumed the rest", 90)
    got = stage.java.ask(stage.cluster, "got", stage.members[0], count=count)
    offsets = [one["queueOffset"] for one in got if one["queueOffset"]]
    assert offsets == list(range(1, count + 1))


def test_retries_pile_up(stage: Stage) -> None:
    """Apache's counters show only what happens between two of their samples."""
    stage.join(fail=99, level=1, max=99)
    stage.send(3)
    assert "deliveries failed" in stage.causes("retries")[0]["evidence"][0]


def test_a_barred_topic_is_a_missing_right(stage: Stage) -> None:
    stage.consume_one_and_leave()
    stage.run("group", "bar", stage.group, stage.topic, "--yes")
    stage.send(1)
    stage.join()
    assert "group allow" in stage.causes("missing_right")[0]["advice"]


def test_an_account_without_the_right_to_consume(java, tmp_path, topic, group) -> None:
    with secured_site(tmp_path, plaintext=True) as site:
        site.run("topic", "create", topic)
        stage = Stage(java, site, topic, group)
        stage.run = lambda *words, code=0: site.run(*words, code=code).stdout
        stage.join()
        (cause,) = stage.causes("missing_right")
        stage.leave()
    assert f"account viewer at 127.0.0.1 lacks the right Sub on Group:{group}" in cause["evidence"]


@only_ours
def test_messages_deleted_unread_and_a_start_behind_the_rest(stage: Stage) -> None:
    """Java's default start is the last offset only in a queue that has lost its first message."""
    stage.consume_one_and_leave()
    stage.send(400, size=3_000)
    stage.causes("nobody_online", "deleted_unread")
    stage.join()
    wait_for(lambda: "group skip" in stage.causes("deleted_unread")[0]["evidence"][0], "the skip")
    stage.leave()
    stage.group += "-new"
    stage.join(last=1)
    assert "--to first" in stage.causes("started_behind")[0]["advice"]


@only_ours
def test_a_pair_without_a_master(stage: Stage, shared_pair: Pair) -> None:
    stage.send(1)
    stage.join()
    shared_pair.a.stop(kill=True)
    try:
        assert "pair status" in stage.causes("no_master")[0]["advice"]
    finally:
        shared_pair.a.start()
        shared_pair.wait_healthy()
