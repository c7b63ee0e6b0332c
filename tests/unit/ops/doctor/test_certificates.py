"""`doctor` reports the certificates for which the alerts fire."""

from pathlib import Path
from unittest.mock import Mock

import pytest
import trio

from broker_trio.namesrv.proxies import ProxyList
from broker_trio.ops.doctor import certificates
from broker_trio.ops.doctor.cluster_facts import BrokerSeen, ClusterSeen, NameserverSeen, ProxySeen
from broker_trio.ops.security.certificates import Authority
from broker_trio.proxy.cluster.presence import announce, describe_proxy
from broker_trio.remoting.tls import network
from broker_trio.runtime.address_list import AddressList
from broker_trio.wire.bodies.facts import HostFacts, ProxyView
from grafana.src import limits
from tests.unit.cli.secured import secured
from tests.waiting import wait_for

NOW_S = 1_800_000_000
DAY_S = 86_400


def test_limits_are_those_of_the_alerts() -> None:
    assert limits.CERTIFICATE_PAGE_DAYS == certificates.FAIL_DAYS
    assert limits.CERTIFICATE_TICKET_DAYS == certificates.WARN_DAYS


@pytest.mark.parametrize(
    ("role", "days", "level", "text", "advice"),
    [
        ("server", 30, "ok", "its certificate expires in 30 days", ""),
        ("server", 29, "warn", "its certificate expires in 29 days", "cluster.site"),
        ("server", 2, "fail", "its certificate expires in 48 h", "cluster.site"),
        ("ca", -1, "fail", "its CA has expired", "cluster.rotate -e what=ca"),
    ],
)
def test_each_kind_of_server_is_judged_by_the_time_left(
    role: str, days: int, level: str, text: str, advice: str
) -> None:
    expiries = {role: NOW_S + days * DAY_S}
    facts = HostFacts(wall_ms=NOW_S * 1_000, tls_expiries_s=expiries)
    seen = ClusterSeen(
        [NameserverSeen("n:9876", facts=facts), NameserverSeen("old:9876", facts=None)],
        [BrokerSeen("broker-a", 0, "a:10911", {}, {}, facts, alone=True)],
        proxies=(ProxySeen(ProxyView("p", "p:8081", tls_expiries_s=expiries)),),
    )
    findings = list(certificates.certificates(seen))
    assert [finding.subject for finding in findings] == ["n:9876", "broker-a", "proxy p"]
    for finding in findings:
        assert level == finding.level
        assert finding.text.startswith(text)
        assert finding.advice.endswith(advice)


@pytest.mark.slow
def test_doctor_fails_until_a_certificate_with_two_days_is_renewed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(network, "RELOAD_S", 0.05)
    with secured(tmp_path) as site:

        def levels() -> list[str]:
            findings = site.json("doctor", code=None)["findings"]
            return [one["level"] for one in findings if "its certificate" in one["text"]]

        authority = Authority((tmp_path / "ca.pem").read_text(), (tmp_path / "ca.key").read_text())
        (tmp_path / "server.pem").write_text(authority.issue(["127.0.0.1"], days=2))
        wait_for(lambda: levels() == ["fail", "fail"], "failures for the nameserver and the broker")
        assert f"{site.nameserver}: its certificate expires" in site.run("doctor", code=1).stdout
        site.files.make()
        wait_for(lambda: levels() == ["ok", "ok"], "the renewed certificates")


async def test_a_proxys_heartbeat_tells_when_its_certificates_expire(autojump_clock) -> None:
    listed = ProxyList(Mock(monotonic=lambda: 0.0))
    expiries = {"server": NOW_S, "ca": NOW_S + DAY_S}

    async def ask(_nameserver: str, _code: int, header: object) -> None:
        listed.routes()[0].handle(Mock(), header)

    header = describe_proxy("p", "p:8081", http_address="", expiries=expiries, file=None)
    with trio.move_on_after(1):
        await announce(Mock(ask=ask), AddressList(["n:9876"]), lambda: header, trio.Event())
    assert [expiries] == [view.tls_expiries_s for view in listed.views()]
