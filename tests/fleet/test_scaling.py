"""A cluster grows by a nameserver and a pair under load, and then loses its first pair.

    ns1, broker-a ─── site ────▶ ns1, ns2, broker-a, broker-b ─ decommission ─▶ ns1, ns2, broker-b

Afterwards the inventory's first broker hosts have no settings, so that they cannot sign in.
"""

import json

import pytest

from tests.fleet.plays import TOPIC
from tests.fleet.small_cluster import GROUP, KEPT, SENT, Small, agree, started, unharmed
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
FIRST_PAIR = {"broker-a0": "broker-a-1", "broker-a1": "broker-a-2"}
# Check mode writes no file, so another of these tasks may be the one that finds the old list.
WRITE_THE_LIST = {"Give the list to the first servers", "grpc_proxy : Render configuration"}
DECOMMISSION = {"pair": "broker-a", "decommission_abandon": [TOPIC]}  # No group reads the load.


def has_messages(small: Small, broker: str) -> bool:
    rows = json.loads(small.program("topic", "describe", TOPIC, "--json"))["queues"]
    return any(row["broker"] == broker and row["messages"] for row in rows)


def list_missing_brokers(small: Small) -> list[list[str] | None]:
    """What each nameserver lacks, or None for one that does not respond."""
    rows = json.loads(small.program("cluster", "nameservers", "--json", code=None))["nameservers"]
    return [row.get("missing") for row in rows]


def test_site_adds_hosts_as_check_mode_said_and_fails_no_send(small: Small) -> None:
    """The producer knows only ns1, and finds the new pair without a restart."""
    small.lab.add("ns2", "nameservers")
    small.lab.add("broker-b0", "brokers")
    small.lab.add("broker-b1", "brokers")
    small.known_nameservers = frozenset({"ns1"})
    dry_run = small.dry_run("site")
    before = started(small)
    with small.load("scale-out") as ledger:
        play = small.play("site", "--diff")
        wait_for(lambda: has_messages(small, "broker-b"), "the producer to find broker-b", 180)
    small.known_nameservers = None
    unharmed(ledger.judge("scale out under load"))

    for line in ("add broker-b/1 on broker-b0", "add the nameserver on ns2", "no server restarts"):
        assert f"plan: {line}" in dry_run.output
    assert {host for host, _ in dry_run.changed_tasks} >= {"ns2", "broker-b0", "broker-b1"}
    agree(dry_run, play, but_for=WRITE_THE_LIST)
    assert ("ns1", "Apply topics") in play.changed_tasks
    assert "clients keep their list of nameservers" in play.output
    assert started(small) == before
    assert list_missing_brokers(small) == [[], []]


def test_client_with_the_longer_list_uses_the_new_nameserver(small: Small) -> None:
    """It keeps sending while the old nameserver is down."""
    with small.load("old-one-away") as ledger:
        small.lab.execute("ns1", "systemctl", "stop", "broker-trio-nameserver")
        try:
            small.known_nameservers = frozenset({"ns2"})
            small.program("produce", TOPIC, text="by the new one\n")
        finally:
            small.known_nameservers = None
            small.lab.execute("ns1", "systemctl", "start", "broker-trio-nameserver")
    # Until both pairs have registered again, a route from ns1 would hide one pair's queues.
    wait_for(lambda: list_missing_brokers(small) == [[], []], "ns1 to know both pairs again", 120)
    unharmed(ledger.judge("the old nameserver away"))
    small.wait_until_healthy()


def test_site_refuses_to_shut_out_a_pair_that_still_runs(small: Small) -> None:
    small.left_out = frozenset(FIRST_PAIR)
    try:
        refused = small.play("site", good=False)
    finally:
        small.left_out = frozenset()
    assert "run the playbook decommission with -e pair=broker-a" in refused.failures
    assert refused.changed_tasks == set()


def test_decommission_only_drains_a_pair_with_unread_messages(small: Small) -> None:
    small.read(GROUP, 1)
    early = small.play("decommission", good=False, decommission_timeout=1, **DECOMMISSION)
    assert f"of which {GROUP} has not consumed {len(SENT) - 1}" in early.failures
    assert "It stays drained" in early.failures
    assert set(small.holdings("broker-a")["writable"].values()) == {False}
    for host, instance in FIRST_PAIR.items():
        active = ("systemctl", "is-active", f"broker-trio-broker@{instance}")
        assert small.lab.execute(host, *active).stdout == "active\n"


def test_drained_pair_is_given_back_to_producers(small: Small) -> None:
    play = small.play("decommission", pair="broker-a", decommission_give_back=True)
    assert "plan: give broker-a back to producers" in play.output
    assert set(small.holdings("broker-a")["writable"].values()) == {True}


def test_decommission_moves_the_keys_of_unread_messages_only_if_told_to(small: Small) -> None:
    small.program("group", "change", GROUP, "--ordered", "--yes")
    refused = small.play("decommission", good=False, decommission_timeout=1, **DECOMMISSION)
    assert "overtake" in refused.failures
    assert set(small.holdings("broker-a")["writable"].values()) == {True}
    accepted = small.play(
        "decommission",
        good=False,
        decommission_timeout=1,
        decommission_reorder=True,
        **DECOMMISSION,
    )
    assert "It stays drained" in accepted.failures
    small.program("group", "change", GROUP, "--unordered", "--yes")
    small.play("decommission", pair="broker-a", decommission_give_back=True)


def test_decommission_stops_an_empty_pair_and_keeps_its_files(small: Small) -> None:
    small.program("consume", KEPT, "--group", GROUP)
    _, play = small.rehearsed("decommission", **DECOMMISSION)
    stores = "broker-a0:/var/lib/broker-trio/broker-a-1"
    assert f"broker-a is stopped; its stores: {stores}" in play.output
    for host, instance in FIRST_PAIR.items():
        assert not small.has(host, f"/etc/broker-trio/{instance}.toml")
        assert small.has(host, f"/var/lib/broker-trio/{instance}/commitlog")
    rows = json.loads(small.program("cluster", "list", "--json"))["brokers"]
    assert {row["broker"] for row in rows} == {"broker-b"}
    again = small.play("decommission", **DECOMMISSION)
    assert again.changed_tasks == set()
    assert "broker-trio pair pause" not in again.output
    assert "or it was decommissioned" in small.program("pair", "status", "broker-a", code=1)


def test_playbooks_pass_over_the_hosts_of_a_decommissioned_pair(small: Small) -> None:
    words = ("broker-trio", "cluster", "list", "-n", small.nameservers)
    assert small.lab.execute("broker-a0", *words, check=False).returncode != 0
    shown = small.play("status", "--limit", "brokers", good=False)
    masters = {pair["name"]: pair["master_host"] for pair in shown.recap["told"]["status"]["pairs"]}
    assert masters == {"broker-a": "", "broker-b": "broker-b0"}
    assert "If its pair was decommissioned" in shown.output


def test_decommissioned_hosts_can_leave_the_inventory(small: Small) -> None:
    small.left_out |= set(FIRST_PAIR)
    small.play("site")
    small.program("produce", TOPIC, text="afterwards\n")


def test_one_of_two_nameservers_leaves_while_it_runs(small: Small) -> None:
    small.left_out |= {"ns1"}
    small.play("site")
    units = small.lab.execute("ns1", "systemctl", "list-units", "--state=active", "broker-trio-*")
    assert "broker-trio-nameserver" not in units.stdout
    small.program("produce", TOPIC, text="with one nameserver\n")
    small.program("status", "--wait-for", "servers")
