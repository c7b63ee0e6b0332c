"""The pages of the cluster, a topic and a group chart the sum of their brokers' last hour."""

import msgspec
import pytest

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import NotAllowed
from broker_trio.client.routes.calls import Calls
from broker_trio.console.charts import round_up, shorten, trace
from broker_trio.model.codes import RequestCode
from broker_trio.ops.views.history import read_history
from broker_trio.wire.history import HistoryRequestHeader
from tests.unit.console.recorded_history import record

from .served import ADMIN, SHOP

SUBJECTS = {
    "/": ("cluster", ""),
    "/topics/orders": ("topic", "orders"),
    "/groups/billing": ("group", "billing"),
}


def list_tooltips(page):
    return page.all(r"<title>\d\d:\d\d · ([^<]*)</title>")


@pytest.mark.parametrize("path", SUBJECTS)
@pytest.mark.slow
@pytest.mark.rocketmq(brokers=2)
async def test_page_adds_up_its_brokers_and_shades_what_one_lacks(web, cluster, path):
    await cluster.topic("orders")
    await cluster.admin.groups.create("billing", {})
    assert "begin one minute after a broker's start" in (await web.get(path)).text
    record(cluster.brokers["broker-a"], SUBJECTS[path], 100, 1_000)
    record(cluster.brokers["broker-b"], SUBJECTS[path], 500)
    page = await web.get(path)
    assert list_tooltips(page) == [
        "In 4.0 · Consumed 1.5 · without broker-b",
        "In 8.0 · Consumed 3.0",
        "Waiting 100 · without broker-b",
        "Waiting 1,500",
    ]
    assert page.all(r'class="waiting" d="([^"]*)"') == ["M585 95.0L595 25.0"]
    assert "Lag Waiting 1,500 2k 1k 0" in page.text
    assert "The shaded minutes lack the figures of broker-b." in page.text


@pytest.mark.slow
@pytest.mark.rocketmq(brokers=2)
async def test_broker_without_the_topic_is_not_missed(web, cluster):
    await cluster.admin.topics.create("orders", {}, broker="broker-a")
    record(cluster.brokers["broker-a"], ("topic", "orders"), 7)
    assert list_tooltips(await web.get("/topics/orders"))[1:] == ["Waiting 7"]


@pytest.mark.slow
@pytest.mark.rocketmq(brokers=2)
async def test_slave_fills_in_the_minutes_before_its_masters_start(cluster):
    master, slave = cluster.brokers.values()
    record(master, ("cluster", ""), 30)
    record(slave, ("cluster", ""), 10, 20, 31)
    info = await cluster.nameservers.cluster_info()
    addresses = {0: master.address, 1: slave.address}
    pair = msgspec.structs.replace(info.broker_addr_table["broker-a"], broker_addrs=addresses)
    info = msgspec.structs.replace(info, broker_addr_table={"broker-a": pair})
    history = await read_history(Cluster(cluster.calls, cluster.nameservers), info, "cluster")
    assert [(one.figures.lag, one.lacks) for one in history.minutes if one.figures] == [
        (10, []),
        (20, []),
        (30, []),
    ]


async def test_broker_without_a_history_costs_the_page_only_its_charts(web, cluster, monkeypatch):
    await cluster.topic("orders")
    ask = Calls.ask

    def ask_like_apache(self, address, code, *arguments, **named):
        code = 26_999 if code == RequestCode.HISTORY else code
        return ask(self, address, code, *arguments, **named)

    monkeypatch.setattr(Calls, "ask", ask_like_apache)
    text = (await web.get("/topics/orders")).text
    assert "No charts from broker-a: Apache's brokers record no history" in text
    assert "is incomplete" not in text


@pytest.mark.rocketmq(accounts=[ADMIN, SHOP])
async def test_history_needs_get_on_its_subject(rocketmq, cluster):
    async with rocketmq.connect(user="shop") as shop:

        async def ask(kind, name):
            header = HistoryRequestHeader(kind=kind, name=name)
            await shop.session.calls.ask(rocketmq.address, RequestCode.HISTORY, header)

        await ask("topic", "orders")
        await ask("group", "billing")
        for subject in (("topic", "salaries"), ("group", "audit"), ("cluster", "")):
            with pytest.raises(NotAllowed):
                await ask(*subject)


def test_line_breaks_at_a_gap_and_shows_a_lone_minute():
    assert trace([0, 10, None, 5, None], 10) == "M5 100.0L15 0.0M35 50.0m-5 0h10"


@pytest.mark.parametrize(
    ("highest", "top"), [(0.2, "0.2"), (0.7, "0.8"), (10, "10"), (801, "1k"), (3.1e7, "40M")]
)
def test_axis_ends_at_the_next_round_number(highest, top):
    assert shorten(round_up(highest)) == top
