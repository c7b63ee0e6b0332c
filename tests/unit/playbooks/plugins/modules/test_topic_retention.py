"""`rmq_topic` and `rmq_holdings` run the real commands against brokers that differ in retention."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.unit.cli.live import Live
from tests.unit.cli.retentions import list_perms, live_with_retentions
from tests.unit.playbooks.modules import OnCluster, run

MONTH = {"retention_hours": 720, "excluded": ["broker-a", "broker-c"]}
PLAIN = {"excluded": ["broker-b", "broker-c"]}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Live]:
    with live_with_retentions() as running:
        yield running


def apply(cluster: Live, name: str, **params: Any) -> dict[str, Any]:
    return run("rmq_topic", OnCluster(cluster, name=name, **params))


@pytest.mark.parametrize(("params", "broker"), [(MONTH, "broker-b"), (PLAIN, "broker-a")])
def test_topic_is_placed_once(cluster: Live, params: dict[str, Any], broker: str) -> None:
    name = f"on-{broker}"
    assert list(apply(cluster, name, check_mode=True, **params)["diff"]["after"]) == [broker]
    assert [apply(cluster, name, **params)["changed"] for _ in range(2)] == [True, False]
    assert list_perms(cluster, name) == {broker: "rw"}


def test_retention_is_changed_left_alone_and_removed(cluster: Live) -> None:
    def read_promise() -> object:
        return cluster.json("topic", "describe", "audit")["retention"]["promised_hours"]

    apply(cluster, "audit", **MONTH)
    assert apply(cluster, "audit", **MONTH | {"retention_hours": 168})["changed"]
    undeclared = OnCluster(cluster, name="audit", **PLAIN)
    assert not run("rmq_topic", undeclared)["changed"]
    assert "add retention: 168h" in undeclared.warned[0]
    assert (read_promise(), list(list_perms(cluster, "audit"))) == (168, ["broker-b"])
    assert apply(cluster, "audit", retention_hours=0, **PLAIN)["changed"]
    assert (read_promise(), len(list_perms(cluster, "audit"))) == (None, 2)


def test_topic_on_a_shorter_retention_is_refused_until_it_is_closed_there(cluster: Live) -> None:
    apply(cluster, "orders", **PLAIN)
    refused = apply(cluster, "orders", **MONTH)
    assert (refused["rc"], "stored messages do not move" in refused["msg"]) == (3, True)
    cluster.run("topic", "create", "orders", "--retention", "30d", "--broker", "broker-b")
    cluster.run("topic", "change", "orders", "--perm", "r", "--broker", "broker-a")
    assert not apply(cluster, "orders", **MONTH)["changed"]
    assert apply(cluster, "orders", queues=9, **MONTH)["changed"]
    assert list_perms(cluster, "orders") == {"broker-a": "r", "broker-b": "rw"}


def test_pair_is_not_empty_before_a_retention_has_passed(cluster: Live) -> None:
    cluster.run("topic", "create", "ledger", "--retention", "100d")
    cluster.do(lambda it: it.send("ledger", b"x", broker="broker-c"))
    held = run("rmq_holdings", OnCluster(cluster, broker_name="broker-c"))
    assert "ledger has a retention, so its messages must stay until" in held["reasons"][-1]
    assert round(held["promised_s"] / 86_400) == 100
    abandoned = run("rmq_holdings", OnCluster(cluster, broker_name="broker-c", abandon=["ledger"]))
    assert (abandoned["reasons"], abandoned["promised_s"]) == ([], 0)
