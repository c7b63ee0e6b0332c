"""A nameserver and a pair more, while a producer sends: nothing lost, no client restarted."""

import json

import pytest

from tests.fleet.plays import TOPIC, figure
from tests.fleet.small_cluster import Growth, Small, agree, unharmed

pytestmark = pytest.mark.fleet


def shown(small: Small) -> list[list[str]]:
    """What each nameserver lacks of what the others show."""
    rows = json.loads(small.program("cluster", "nameservers", "--json"))["nameservers"]
    return [row["missing"] for row in rows]


def test_site_refuses_a_new_nameserver_and_names_scale_out(grown: Growth) -> None:
    text = "ns2 is a nameserver that the running broker-a-1 does not know: add it with"
    assert text in grown.refused.failures
    assert grown.refused.code == 2
    assert grown.refused.changed_tasks == set()


def test_scale_out_check_mode_matches_the_real_run(grown: Growth) -> None:
    assert "plan: add nameserver ns2, broker broker-b; 3 hosts restarted" in grown.dry_run.output
    assert {host for host, _ in grown.dry_run.changed_tasks} >= {"ns2", "broker-b0", "broker-b1"}
    agree(grown.dry_run, grown.play)


def test_a_producer_notices_nothing(grown: Growth, small: Small) -> None:
    """It knew ns1 only, was not restarted, found the new pair, and every send was acknowledged."""
    figure("scale out", seconds=round(grown.play.seconds, 1))
    unharmed(grown.report)


def test_every_nameserver_lists_every_pair(grown: Growth, small: Small) -> None:
    """Both nameservers know both pairs, and running brokers were restarted to register at both."""
    assert grown.starts[0] != grown.starts[1]
    assert shown(small) == [[], []]
    assert "clients keep the nameservers that they know" in grown.play.output


def test_client_with_the_longer_list_uses_the_new_nameserver(grown: Growth, small: Small) -> None:
    """It keeps sending while the old nameserver is down."""
    with small.load("old-one-away") as ledger:
        small.lab.execute("ns1", "systemctl", "stop", "broker-trio-nameserver")
        try:
            small.known_nameservers = frozenset({"ns2"})
            small.program("produce", TOPIC, text="by the new one\n")
        finally:
            small.known_nameservers = None
            small.lab.execute("ns1", "systemctl", "start", "broker-trio-nameserver")
    unharmed(ledger.judge("the old nameserver away"))
    small.wait_until_healthy()


def test_the_new_pair_has_the_inventory_s_topics(grown: Growth) -> None:
    """So that it takes its share at once."""
    assert ("ns1", "Apply topics") in grown.play.changed_tasks
    assert TOPIC in grown.play.output


def test_nothing_to_add_is_refused(grown: Growth, small: Small) -> None:
    """A second run would do nothing, and says what to do instead."""
    again = small.play("scale_out", good=False)
    assert "the inventory has nothing new" in again.failures
    assert again.changed_tasks == set()


def test_interrupted_scale_out_is_finished_by_the_next_run(grown: Growth, small: Small) -> None:
    """SIGKILL when the nameserver is up and brokers do not know it, and again between restarts."""
    small.lab.add("ns3", "nameservers")
    part = small.play("scale_out", "--limit", "ns3", good=False)
    assert "--limit leaves out broker-a0" in part.failures
    with small.beside("scale_out", "broker : Render configuration and unit]"):
        pass
    assert shown(small)[2] != []
    with small.beside("scale_out", "TASK [Wait until the server is ready again]"):
        pass
    small.play("scale_out")
    assert shown(small) == [[], [], []]
    assert small.play("site").changed_tasks == set()
