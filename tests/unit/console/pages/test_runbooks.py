"""The console's runbooks, which people open when the cluster cannot sign them in."""

from types import SimpleNamespace

import pytest

from broker_trio.console.config import ConsoleAuth
from broker_trio.console.pages import runbooks
from broker_trio.ops.runbooks import Runbook
from grafana.src.alerts import ALERTS
from tests.unit.console.served import served

DOWN = SimpleNamespace(nameservers=["127.0.0.1:1"])


@pytest.fixture
async def paged():
    """A visitor without a session, at a console that has never reached its cluster."""
    tried = []

    async def refuse(address):
        tried.append(address)
        raise ConnectionRefusedError

    async with served(DOWN, refuse, auth=ConsoleAuth(mode="enforcing")) as visitor:
        yield visitor
    assert tried == []


@pytest.mark.medium
async def test_every_runbook_opens_without_sign_in_while_the_cluster_is_down(paged):
    paths = (await paged.get("/runbooks/", follow=False)).all(r'href="(/runbooks/\w+)"')
    assert paths.pop(0) == "/runbooks/Symptoms"
    assert sorted(f"/runbooks/{alert.name}" for alert in ALERTS) == paths
    for path in paths:
        page = await paged.get(path, follow=False)
        assert (page.status, page.all("<h1>(.*?)</h1>")) == (200, [path.split("/")[-1]])
        assert "What to do" in page.text
        assert DOWN.nameservers[0] not in page.html
        article = page.html.partition("<article")[2]
        assert article.count("href=") == sum(article.count(f'href="{each}"') for each in paths)


async def test_page_of_symptoms_opens_without_sign_in_while_the_cluster_is_down(paged):
    page = await paged.get("/runbooks/Symptoms", follow=False)
    assert page.status == 200
    assert "broker-trio cluster free broker-a --dry-run" in page.all("<code>(.*?)</code>")


async def test_runbooks_are_found_as_people_type_them(paged):
    for path in ("/runbooks/brokermasterdown", "/runbooks/BrokerMasterDown/"):
        assert 'href="/runbooks/TakeoverOff"' in (await paged.get(path)).html
    found = await paged.get("/runbooks?q=diskfull")
    assert found.all(r'href="/runbooks/(\w+)"') == ["Symptoms", "DiskFullSoon"]
    assert '<a href="/runbooks/" aria-current="page">Runbooks</a>' in found.html
    assert "Nothing matches" in (await paged.get("/runbooks/?q=zzz")).text
    assert 'href="/runbooks/"' in (await paged.get("/sign-in")).html


async def test_an_unknown_runbook_links_to_the_near_ones(paged):
    page = await paged.get("/runbooks/BrokerMastrDown")
    assert (page.status, page.all(r'href="/runbooks/(\w+)"')[0]) == (404, "BrokerMasterDown")
    page = await paged.get("/runbooks/%3Cblink%3E")
    assert (page.status, "<blink>" in page.html, "<blink>" in page.text) == (404, False, True)


async def test_html_in_a_runbook_stays_text(paged, monkeypatch):
    runbook = Runbook("A", "page", "", "# A\n\n1. <b>one</b> *two*, `a < b`.\n")
    monkeypatch.setattr(runbooks, "find_runbook", lambda _name: runbook)
    expected = "<ol><li>&lt;b&gt;one&lt;/b&gt; <em>two</em>, <code>a &lt; b</code>.</li></ol>"
    assert expected in (await paged.get("/runbooks/A")).html
