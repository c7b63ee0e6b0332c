"""One broker of two has only its slave, so the nameserver does not know all of its topics."""

from contextlib import contextmanager

import pytest

from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.unit.cli.filled_topics import dead
from tests.unit.cli.live import live
from tests.unit.namesrv.fakes import register_body, register_ext

NAMED = "incomplete: broker-b: "


@contextmanager
def slave_left_alone(cluster, *topics):
    """The master of broker-b has left. Its slave stays registered while the connection lasts."""
    master = register_ext(name="broker-b", addr="127.0.0.1:1", broker_id=0)
    slave = register_ext(name="broker-b", addr="127.0.0.1:2", broker_id=1)
    body = register_body("TBW102", "T1", *topics)
    with raw.connected(cluster.nameservers) as connection:
        for replica in (master, slave):
            assert connection.ask(RequestCode.REGISTER_BROKER, replica, body).code == 0
        assert connection.ask(RequestCode.UNREGISTER_BROKER, master).code == 0
        yield


@pytest.fixture
def cluster():
    with live() as found, slave_left_alone(found):
        yield found


def test_no_dead_letters_is_said_only_of_the_brokers_that_have_a_master(cluster):
    printed = cluster.run("dlq", "list", code=1).output
    assert "no dead letters, as far as could be read" in printed
    assert NAMED in printed
    assert list(cluster.json("dlq", "list", code=1)["problems"]) == ["broker-b"]


def test_list_of_dead_letters_names_the_broker_that_may_have_more():
    with live() as cluster:
        dead(cluster, "late")
        with slave_left_alone(cluster):
            printed = cluster.run("dlq", "list", code=1).output
    assert "late" in printed
    assert printed.count(NAMED) == 1


def test_broker_with_dead_letters_of_a_listed_group_is_named_once():
    with live() as cluster:
        dead(cluster, "late")
        with slave_left_alone(cluster, "%DLQ%late"):
            (group,) = cluster.json("dlq", "list", code=1)["groups"]
            printed = cluster.run("dlq", "list", code=1).output
    assert list(group["problems"]) == ["broker-b"]
    assert NAMED in printed
    assert printed.count("incomplete: broker-b") == 1


def test_no_broker_is_named_while_each_has_a_master():
    with live() as healthy:
        assert healthy.run("dlq", "list").stdout == "no dead letters\n"
        assert healthy.json("dlq", "list") == {"groups": [], "problems": {}}


def test_unknown_topic_is_put_down_to_the_broker_without_a_master(cluster):
    error = cluster.run("topic", "describe", "orders", code=None).stderr
    assert "it may be on a broker that has no master: broker-b" in error
    assert "broker-trio pair status broker-b" in error


@pytest.mark.parametrize("command", ["count", "peek"])
def test_group_without_dead_letters_is_not_said_to_have_none_anywhere(cluster, command):
    cluster.run("group", "create", "late", "--broker", "broker-a")
    assert NAMED in cluster.run("dlq", command, "late", code=1).stderr


def test_pending_work_of_a_broker_without_a_master_is_not_taken_for_none(cluster):
    assert list(cluster.json("cluster", "pending", code=1)["problems"]) == ["broker-b"]


def test_dead_letters_are_not_listed_as_none_without_any_master(cluster):
    cluster.do(lambda running: running.rocketmq.stop_broker())
    error = cluster.run("dlq", "list", code=1).stderr
    assert "no master is registered; brokers known: broker-b" in error


def test_list_of_dead_letters_asks_for_the_brokers_once(monkeypatch):
    asked = []
    ask = Nameservers.cluster_info

    async def count(nameservers):
        asked.append(nameservers)
        return await ask(nameservers)

    with live() as healthy:
        monkeypatch.setattr(Nameservers, "cluster_info", count)
        healthy.run("dlq", "list")
    assert len(asked) == 1
