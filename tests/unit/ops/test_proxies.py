"""Proxies as operators see them: in the nameservers' list, in `doctor`, and through a ledger."""

import re
from contextlib import aclosing
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio

from broker_trio import proxy
from broker_trio.client.access.credentials import Credentials
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.options import Options
from broker_trio.model.errors import Refused
from broker_trio.namesrv import proxies as listing
from broker_trio.ops.doctor.cluster_facts import gather_facts
from broker_trio.ops.doctor.proxies import proxies
from broker_trio.ops.drill.run.preconditions import proxies_of
from broker_trio.ops.drill.run.proxy_account import proxy_account
from broker_trio.ops.ledger.through_client import proxy_sender
from broker_trio.ops.ledger.write import WritingPlan
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader


def cluster_of(mq):
    return Cluster(mq.session.calls, mq.session.nameservers)


@pytest.mark.rocketmq(proxies=2)
async def test_doctor_lists_proxies_and_warns_of_a_killed_one(autojump_clock, rocketmq):
    async with rocketmq.connect() as mq:

        async def findings():
            seen = await gather_facts(cluster_of(mq), mq.session.connect)
            return [(one.level, one.text) for one in proxies(seen)]

        await trio.sleep(6)
        assert [level for level, _ in await findings()] == ["ok", "ok"]
        await rocketmq.kill_proxy(1)
        assert "gRPC clients cannot connect" in dict(await findings())["warn"]
        await trio.sleep(16)
        assert "has sent no heartbeat" in dict(await findings())["warn"]
        assert await proxies_of(cluster_of(mq), mq.nameservers) == [rocketmq.proxy]


def test_nghttp2_of_an_unknown_binding_is_not_guessed(monkeypatch):
    monkeypatch.setattr(proxy, "NGHTTP2_BY_NGH2", {})
    assert proxy.describe_http2().endswith("whose version of nghttp2 this release does not know")


def test_pinned_binding_has_its_nghttp2_listed():
    pins = (Path(__file__).parents[3] / ".ci" / "pins.txt").read_text()
    assert re.findall(r"(?m)^ngh2==(\S+)", pins)[0] in proxy.NGHTTP2_BY_NGH2


def test_list_of_proxies_is_bounded_and_forgets(monkeypatch):
    monkeypatch.setattr(listing, "PROXIES_MAX", 1)
    clock = Mock(monotonic=lambda: 0.0)
    listed = listing.ProxyList(clock)

    def beat(name, *, stopping=False):
        header = ProxyHeartbeatRequestHeader(
            name=name, address="0.0.0.0:8081", version="1", stopping=stopping
        )
        listed.routes()[0].handle(Mock(session=Mock(peer_address="10.0.0.7:5000")), header)
        return [(view.name, view.address) for view in listed.views()]

    assert beat("a") == beat("a") == [("a", "10.0.0.7:8081")]
    with pytest.raises(Refused, match="limit 1"):
        beat("b")
    clock.monotonic = lambda: listing.KEPT_S
    assert beat("b") == [("b", "10.0.0.7:8081")]
    assert beat("b", stopping=True) == []


@pytest.mark.rocketmq(proxies=2)
async def test_ledger_goes_on_at_the_other_proxy(autojump_clock, rocketmq):
    await rocketmq.create_topic("orders")
    plan, large = WritingPlan(topic="orders", proxies=tuple(rocketmq.proxies)), b"x" * 300_000
    async with rocketmq.connect() as mq, aclosing(proxy_sender(mq, plan, None)) as sender:
        assert {(await sender.send(large, key)).proxy for key in "ab"} == set(rocketmq.proxies)
        await rocketmq.kill_proxy(1)
        sent = [await sender.send(b"x", key) for key in "cdef"]
        assert sorted(one.how for one in sent) == ["ok", "ok", "ok", "unknown"]
        await rocketmq.kill_proxy(0)
        assert [(await sender.send(b"x", key)).how for key in "gh"] == ["unknown", "fail"]


@pytest.mark.rocketmq(proxies=1, accounts=[{"name": "admin", "secret": "a" * 16, "type": "Super"}])
async def test_drill_account_may_send_and_is_deleted(autojump_clock, rocketmq):
    await rocketmq.create_topic("drilled")
    run = Mock(proxies=rocketmq.proxies, topic="drilled")
    plan = WritingPlan(topic="drilled", proxies=tuple(run.proxies))
    async with rocketmq.connect(user="admin") as mq:
        admin = cluster_of(mq).admin
        async with proxy_account(mq, admin, run) as account:
            forged = Credentials(Options(user=account.user, secret="not its secret"))
            for signer, cause in ((account, ""), (forged, "status 40100")):
                async with aclosing(proxy_sender(mq, plan, signer)) as sender:
                    assert (await sender.send(b"x", "k")).cause == cause
        assert account.user not in [one.name for one in await admin.accounts.all()]


def test_heartbeat_of_a_further_worker_keeps_the_http_address():
    listed = listing.ProxyList(Mock(monotonic=lambda: 0.0))
    for http_address in ("p:8083", None):
        header = ProxyHeartbeatRequestHeader(
            name="p", address="p:8081", version="1", http_address=http_address
        )
        listed.routes()[0].handle(Mock(), header)
    assert [view.http_address for view in listed.views()] == ["p:8083"]
