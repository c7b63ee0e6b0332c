"""An open cluster becomes a secured one and an open one again, under load, and is removed."""

from pathlib import Path

import pytest

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.plays import AGAIN, TOPIC
from tests.fleet.watched import Watched
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
LAB = HostCounts(pairs=1, nameservers=1, monitors=1)
SHOP = "the secret of the shop"


def modes(auth: str, tls: str) -> dict[str, object]:
    is_closed = auth == tls == "enforcing"
    return {"auth_mode": auth, "tls_mode": tls, "allow_insecure_listen": not is_closed}


def refused(fleet: Watched, auth: str, tls: str) -> str:
    play = fleet.play("site", good=False, **modes(auth, tls))
    assert (play.code, play.changed_tasks) == (2, set())
    return play.failures


def permit(fleet: Watched) -> None:
    """Steps 1 and 2: a client without account and TLS notices nothing, and preflight names it."""
    fleet.secure()
    rights = [{"topic": TOPIC, "actions": ["Pub"]}]
    fleet.variables["accounts"] = [{"name": "shop", "secret": SHOP, "allow": rights}]
    with fleet.load("permissive", *AGAIN) as ledger:
        fleet.play("site", **modes("permissive", "permissive"))
        output = refused(fleet, "enforcing", "enforcing")
    ledger.must_be_healthy("from open to permissive")
    for words in (f"would be refused Pub on 'Topic:{TOPIC}'", "uses no TLS", "h of 24 h"):
        assert words in output, output
    servers = [host.address for host in fleet.lab.plan.hosts if host.group != "monitors"]
    assert [each for each in servers if f" from {each} " in output] == [], output
    fleet.wait_for_scrapes("https")


def enforce(fleet: Watched) -> None:
    """Steps 3 and 4, with a client that has both."""
    fleet.login = fleet.secure()
    with fleet.load("enforcing", *AGAIN, *fleet.signed_in("shop", SHOP)) as ledger:
        fleet.play("site", enforce_anyway=True, **modes("enforcing", "permissive"))
        assert "account" in fleet.refusal("topic", "list")
        fleet.play("site", enforce_anyway=True, **modes("enforcing", "enforcing"))
        assert "speaks TLS only" in fleet.refusal("topic", "list")
        fleet.wait_for_scrapes("https")
        assert {each["value"][1] for each in fleet.query("brokertrio_insecure")} == {"0"}
    ledger.must_be_healthy("from permissive to enforcing")


def reopen(fleet: Watched) -> None:
    """Both steps back. TLS is not disabled under a client that uses it."""
    with fleet.load("back", *AGAIN, *fleet.signed_in("shop", SHOP)) as ledger:
        fleet.play("site", **modes("permissive", "permissive"))
        assert "from 10.86.0.1 uses TLS" in refused(fleet, "disabled", "disabled")
    ledger.must_be_healthy("from enforcing to permissive")
    fleet.login = []
    with fleet.load("open", *AGAIN) as ledger:
        fleet.play("site")
    ledger.must_be_healthy("from permissive to open")
    fleet.wait_for_scrapes("http")


def remove(fleet: Watched) -> None:
    """Decommission and destroy raise no false page, and leave no exporter open."""
    fleet.forget()
    fleet.play("decommission", pair="broker-a", decommission_abandon=[TOPIC])
    wait_for(lambda: not fleet.query('up{node_type="broker"}'), "the end of its targets", 60)
    assert len(fleet.query('up{node_type="nameserver"} == 1')) == LAB.nameservers
    fleet.play("destroy", cluster="lab")
    wait_for(lambda: not fleet.query('up{host!="monitor1"}'), "the end of all targets", 60)
    pages = fleet.query('max_over_time(ALERTS{alertstate="firing",severity="page"}[1h])')
    # This is the only pair, so its drain stops all sends. That pages if it lasts for 30 s.
    assert {each["metric"]["alertname"] for each in pages} <= {"AllBrokersDrained"}
    for host in fleet.lab.plan.hosts:
        listening = fleet.lab.execute(host.name, "ss", "-Hltn").stdout
        assert (":9100 " in listening) is (host.group == "monitors"), listening


def test_cluster_is_secured_and_opened_under_load(lab: Lab, bundle: Path, tmp_path: Path) -> None:
    """No send fails, and preflight says who would be locked out before anybody is."""
    fleet = Watched(lab, bundle, tmp_path, secured=False)
    fleet.variables["broker_pair_key"] = "the key that the open cluster has"
    assert "without accounts and TLS" in fleet.play("site").output
    permit(fleet)
    enforce(fleet)
    reopen(fleet)
    remove(fleet)
