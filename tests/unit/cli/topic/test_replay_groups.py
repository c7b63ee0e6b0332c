"""A replay undoes a deletion for the topic's groups, and takes only its own cluster's backups."""

import pytest
import trio

from broker_trio.ops.backup.directory.origins import build_origin
from tests.unit.cli.backup.backups import MadeLog, back_up
from tests.unit.cli.backup.own_directories import own_directories  # noqa: F401 -- a fixture
from tests.unit.cli.live import live

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def cluster():
    with live() as running:
        yield running


def produce(cluster, topic, numbers):
    cluster.run("topic", "create", topic, "--queues", "1")
    cluster.run("produce", topic, stdin="".join(f"{number}\n" for number in numbers))


def consume(cluster, topic, count, **options):
    """The group has the topic's name. Without an offset it would begin at the end."""

    async def read(running):
        numbers = []
        async with (
            running.rocketmq.connect() as mq,
            mq.subscribe(topic, group=topic, **options) as subscription,
        ):
            with trio.fail_after(60):
                async for message in subscription:
                    async with message:
                        numbers.append(int(message.body))
                    if len(numbers) == count:
                        break
        return numbers

    return cluster.do(read)


def read_six_of_ten_and_delete(cluster, topic, directory):
    produce(cluster, topic, range(10))
    consume(cluster, topic, 6, start="first")
    back_up(cluster, directory)
    cluster.run("topic", "delete", topic, "--yes")


@pytest.mark.parametrize("mode", ["cluster", "pop"])
@pytest.mark.parametrize(("words", "first"), [([], 0), (["--resume-groups"], 6)])
def test_stopped_group_misses_nothing(cluster, tmp_path, words, first, mode):
    topic = f"stopped-{mode}-{first}"
    read_six_of_ten_and_delete(cluster, topic, tmp_path)
    back_up(cluster, tmp_path, age_s=-5)  # The newest backup knows nothing of the group's offsets.
    assert cluster.json("topic", "replay", topic, *words)["groups"] == [topic]
    assert list(range(first, 10)) == consume(cluster, topic, 10 - first, mode=mode)


def test_second_replay_moves_no_group_back(cluster, tmp_path):
    read_six_of_ten_and_delete(cluster, "twice", tmp_path)
    cluster.run("topic", "replay", "twice")
    assert cluster.json("topic", "replay", "twice", "--resume-groups")["resumed"] == {"twice": 6}
    assert consume(cluster, "twice", 2) == [6, 7]
    assert cluster.json("topic", "replay", "twice", "--resume-groups")["resumed"] == {}
    assert consume(cluster, "twice", 2) == [8, 9]


@pytest.mark.parametrize(("read", "expected"), [(2, [6, 7, 8, 9]), (1, [11, *range(10)])])
def test_offsets_of_a_recreated_topic_skip_no_unread_message(cluster, tmp_path, read, expected):
    topic = f"recreated-{read}"
    read_six_of_ten_and_delete(cluster, topic, tmp_path)
    produce(cluster, topic, [10, 11])
    consume(cluster, topic, read, start="first")
    back_up(cluster, tmp_path, age_s=-5)
    cluster.run("topic", "replay", topic, "--resume-groups")
    assert expected == consume(cluster, topic, len(expected))


def test_group_comes_back_only_if_the_newest_backup_has_it(cluster, tmp_path):
    read_six_of_ten_and_delete(cluster, "gone", tmp_path)
    cluster.run("group", "delete", "gone", "--yes")
    back_up(cluster, tmp_path, age_s=-3_600)
    assert "group gone was deleted" in cluster.run("topic", "replay", "gone").stdout
    assert "created again" in cluster.run("topic", "replay", "gone", "--taken-before=now").stdout
    assert list(range(10)) == consume(cluster, "gone", 10)


@pytest.mark.slow
def test_running_group_gets_everything_and_is_not_moved_ahead(cluster, tmp_path):
    produce(cluster, "running", range(10))
    consume(cluster, "running", 6, start="first")
    back_up(cluster, tmp_path)

    def delete_and_replay():
        cluster.run("topic", "delete", "running", "--yes")
        return cluster.run("topic", "replay", "running", "--resume-groups").stdout

    async def read(running):
        async with (
            running.rocketmq.connect() as mq,
            mq.subscribe("running", group="running") as sub,
        ):
            assert "group running is running" in await trio.to_thread.run_sync(delete_and_replay)
            unread = set(range(10))
            with trio.fail_after(120):
                async for message in sub:
                    async with message:
                        unread.discard(int(message.body))
                    if not unread:
                        break

    cluster.do(read)


def test_another_clusters_messages_are_sent_only_if_it_is_named(cluster, tmp_path):
    def save(body, **options):
        log = MadeLog("shared")
        log.add(body)
        log.save(tmp_path, **options)

    save(b"2", cluster="staging")
    save(b"3", cluster="staging", broker="only-there")
    assert "of cluster staging" in cluster.run("topic", "replay", "shared", code=1).stderr
    save(b"1", age_s=60)
    assert cluster.json("topic", "replay", "shared")["sent"] == 1
    cluster.run("topic", "replay", "shared", "--cluster", "staging", "--broker", "broker-a")
    assert consume(cluster, "shared", 2, start="first") == [1, 2]


def save_message(directory, topic, *, created_ms, age_s):
    log = MadeLog(topic)
    log.add(b"1")
    log.save(directory, origin=build_origin(None, created_ms), age_s=age_s)


def test_namesakes_messages_are_sent_only_if_it_is_named(cluster, tmp_path):
    save_message(tmp_path, "namesake", created_ms=1, age_s=-5)
    refusal = cluster.run("topic", "replay", "namesake", code=3).stderr
    assert "another cluster named DefaultCluster" in refusal
    assert cluster.json("topic", "replay", "namesake", "--cluster", "DefaultCluster")["sent"] == 1


def test_backups_from_before_the_store_are_replayed_with_a_warning(cluster, tmp_path):
    save_message(tmp_path, "replaced", created_ms=1, age_s=86_400)
    report = cluster.json("topic", "replay", "replaced")
    assert (report["sent"], "older than its store" in str(report["warnings"])) == (1, True)


def test_own_backups_are_recognised_by_the_store(cluster, tmp_path):
    created_ms = cluster.do(lambda it: it.admin.stores.report(cluster.broker)).since_ms
    save_message(tmp_path, "own", created_ms=created_ms, age_s=-5)
    report = cluster.json("topic", "replay", "own")
    assert (report["sent"], "its store" in str(report["warnings"])) == (1, False)


def begin_after_backup_and_delete(cluster, topic, directory):
    produce(cluster, topic, range(10))
    back_up(cluster, directory)
    consume(cluster, topic, 6, start="first")
    cluster.run("group", "create", f"{topic}-bystander")
    cluster.run("topic", "delete", topic, "--yes")


@pytest.mark.parametrize("mode", ["cluster", pytest.param("pop", marks=pytest.mark.slow)])
def test_group_that_began_after_the_last_backup_misses_nothing(cluster, tmp_path, mode):
    topic = f"late-{mode}"
    begin_after_backup_and_delete(cluster, topic, tmp_path)
    assert cluster.json("topic", "replay", topic, "--dry-run")["groups"] == [topic]
    report = cluster.json("topic", "replay", topic, "--resume-groups")
    assert report["groups"] == [topic]
    assert "bystander" not in str(report)
    assert list(range(10)) == consume(cluster, topic, 10, mode=mode)


def test_late_group_is_named_if_the_broker_has_not_recorded_it(tmp_path, monkeypatch):
    """A timeline that was stored before 0.12.0 does not name the groups of a deleted topic."""
    monkeypatch.setattr("broker_trio.broker.admin.topics.READ_BY", "unknown_to_the_command")
    with live() as cluster:
        produce(cluster, "other", [1])
        consume(cluster, "other", 1, start="first")
        begin_after_backup_and_delete(cluster, "unrecorded", tmp_path)
        printed = " ".join(cluster.run("topic", "replay", "unrecorded").stdout.split())
        assert "not begun at the last backup: unrecorded, unrecorded-bystander." in printed
        assert "broker-trio offset reset GROUP unrecorded --to first" in printed
        cluster.run("offset", "reset", "unrecorded", "unrecorded", "--to", "first", "--yes")
        assert list(range(10)) == consume(cluster, "unrecorded", 10)
