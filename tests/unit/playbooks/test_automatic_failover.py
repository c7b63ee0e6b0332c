"""What the playbooks write and say for pairs with automatic failover."""

import tomllib
from typing import Any

import pytest

from tests.unit.playbooks.inventories import SETTINGS, Found, cluster
from tests.unit.playbooks.modules import Played, run
from tests.unit.playbooks.playbooks import filters
from tests.unit.playbooks.tasks import find_task

f = filters()
FLOATING = "10.0.0.99"
MANUAL_KEYS = {"replica_id", "role", "mode", "peer", "key_file"}


def pair(**variables: Any) -> Found:
    both = {"broker_name": "broker-a", **variables}
    return cluster(a0={"broker_id": 0, **both}, a1={"broker_id": 1, **both})


def written(found: Found) -> dict[str, Any]:
    """The keys of [replication] on a0 that not every pair has."""
    text = f.broker_toml(*found, "a0", f.instances_of(found[0]["a0"])[0])
    return {k: v for k, v in tomllib.loads(text)["replication"].items() if k not in MANUAL_KEYS}


def test_only_an_automatic_pair_is_told_whether_to_run_degraded() -> None:
    assert written(pair(broker_takeover="manual", broker_alone="refuse")) == {"takeover": "manual"}
    found = pair(broker_takeover="auto", broker_alone="refuse")
    assert written(found) == {"takeover": "auto", "alone": "refuse"}


def test_floating_address_is_written_and_watched() -> None:
    found = pair(broker_takeover="auto", broker_address=FLOATING)
    assert written(found)["floating_address"] == FLOATING
    assert f.floating_addresses(*found, "a0") == {"broker-a-1": [FLOATING, "10.0.0.4"]}


def on_one_host(**variables: Any) -> Found:
    hostvars, groups = pair(broker_takeover="manual")
    hostvars["a0"] |= variables
    return hostvars, groups


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (pair(broker_address="10.0.0.99/24"), "without port or prefix"),
        (pair(broker_address="10.0.0.4"), "a replica's own address"),
        (pair(broker_address=FLOATING, brokers_per_host=2), "give each pair its own"),
        (on_one_host(broker_address=FLOATING), "10.0.0.99 on a0, none on a1"),
        (cluster(a0={"broker_name": "a", "broker_address": FLOATING}), "needs a pair"),
    ],
)
def test_a_wrong_floating_address_is_reported_once(found: Found, text: str) -> None:
    """The inventory alone shows these mistakes."""
    (problem,) = f.cluster_problems(*found, SETTINGS)
    assert text in problem


def test_preflight_reports_survivable_faults() -> None:
    """That depends on the nameservers' hosts and on the pair's settings."""

    def output_of(found: Found) -> str:
        return "\n".join(f.preflight_notes(*found))

    assert "broker-a" not in output_of(pair(broker_takeover="manual"))
    hostvars, groups = pair(broker_takeover="auto")
    assert "It does not survive: a replica's dead process while a nameserver is down" in output_of(
        (hostvars, groups)
    )
    beside = hostvars, groups | {"nameservers": ["a0"]}
    assert "It does not survive: the loss of 10.0.0.3 with 1 of 1 nameservers" in output_of(beside)
    assert "never fails over" in output_of(pair(broker_takeover="auto", broker_mode="async"))
    assert "refuses sends" in output_of(pair(broker_takeover="auto", broker_alone="refuse"))
    assert "auto for a1 too" in output_of(on_one_host(broker_takeover="auto"))


def test_upgrade_prints_only_the_notes_that_ask_for_a_change() -> None:
    assert f.preflight_notes(*pair(broker_takeover="auto"), True) == []
    (note,) = f.preflight_notes(*pair(broker_takeover="auto", cluster_name="orders # ours"), True)
    assert "contains a comment" in note


def test_only_a_pair_whose_replicas_are_both_worked_on_is_paused() -> None:
    """A replica that stays must be free to take over."""
    found, both = pair(broker_takeover="auto"), ["a0", "a1"]
    assert list(f.pairs_to_pause(*found, "a0", both)) == ["broker-a"]
    assert f.pairs_to_pause(*found, "a0", ["a0"]) == {}
    assert f.pairs_to_pause(*pair(broker_takeover="manual"), "a0", both) == {}
    assert f.pairs_to_pause(*found, "a0", both, "broker-b") == {}


@pytest.mark.parametrize(
    ("code", "text", "warns"),
    [(0, "", False), (4, "", False), (1, "full", True)],
)
def test_a_pause_never_stops_a_playbook(code: int, text: str, *, warns: bool) -> None:
    """A stopped pair needs none; another failure is a warning."""
    words = "pair pause p --for 60s --replica h:1"
    played = Played({words: (code, "", text)}, pair="p", addresses=["h:1"], seconds=60)
    assert run("rmq_pause", played) == {"changed": False, "replicas": []}
    assert (played.asked, hasattr(played, "warned")) == ([words], warns)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("playbook", "read"), [("destroy.yml", "host_read"), ("decommission.yml", "host_now")]
)
def test_decommissioned_host_does_not_try_to_pause_its_pair(playbook: str, read: str) -> None:
    """It has no settings to sign in with, so the command would fail, and the playbook warn."""
    task = find_task(playbook, "Pause automatic failover", "ansible.builtin.import_tasks")

    def pauses(programs: dict[str, Any]) -> bool:
        facts = {"release": "0.13.0-0a", "security": {"programs": programs}}
        return task.evaluate("when", {read: {"facts": facts}})

    assert pauses({"broker-a-1": {"auth": "enforcing"}})
    assert not pauses({})


BALANCED = {"broker_balancer": "10.0.0.99", "broker_balancer_sources": ["10.0.9.0/28"]}
DIRECT = BALANCED | {
    "broker_balancer": "10.0.0.99:10914",
    "broker_balancer_proxy_protocol": False,
    "broker_balancer_direct_return": True,
}


def test_direct_return_is_written() -> None:
    found = pair(**DIRECT)
    instance = f.instances_of(found[0]["a0"])[0]
    assert "direct_return = true" in f.broker_toml(*found, "a0", instance)


@pytest.mark.parametrize("keys", [{"listen": "0.0.0.0:10914"}, {"probe": False}])
def test_broker_settings_may_add_to_the_balancers_section(keys: dict[str, Any]) -> None:
    found = pair(**BALANCED, broker_settings={"balancer": keys})
    assert (
        f.cluster_problems(*found, SETTINGS | {"broker": {"balancer": {key: {} for key in keys}}})
        == []
    )


def test_balancer_is_written_with_its_sources() -> None:
    found = pair(**BALANCED)
    instance = f.instances_of(found[0]["a0"])[0]
    assert tomllib.loads(f.broker_toml(*found, "a0", instance))["balancer"] == {
        "address": "10.0.0.99:10911",
        "sources": ["10.0.9.0/28"],
        "proxy_protocol": True,
    }
    assert f.cluster_problems(*found, SETTINGS) == []
    assert 10914 in f.ports_of(found[0]["a0"], ["brokers"])


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (pair(**BALANCED | {"broker_balancer": "http://lb"}), "http:// is not allowed"),
        (pair(**BALANCED | {"broker_balancer": "10.0.0.4"}), "a broker's own address"),
        (pair(**BALANCED | {"broker_balancer": "lb:1"}, brokers_per_host=2), "each pair its own"),
        (pair(**BALANCED, broker_address=FLOATING), "exclude each other"),
        (on_one_host(**BALANCED), "10.0.0.99:10911 on a0, none on a1"),
        (cluster(a0={"broker_name": "a", **BALANCED}), "needs a pair"),
        (pair(broker_balancer="lb"), "broker_balancer_sources: it is empty"),
        (pair(broker_balancer="lb", broker_balancer_sources="lb"), "'lb' is no IP address"),
        (pair(broker_balancer="lb", broker_balancer_sources=["::/0"]), "claim any address"),
        (pair(**BALANCED, broker_balancer_proxy_protocol="v2"), "proxy_protocol: 'v2'"),
        (pair(**DIRECT | {"broker_balancer": "10.0.0.99"}), "write 10.0.0.99:10914"),
        (pair(**DIRECT | {"broker_balancer": "lb:10914"}), "IP address; write that, not 'lb'"),
        (pair(**DIRECT | {"broker_balancer_proxy_protocol": True}), "sends no PROXY header"),
    ],
)
def test_a_wrong_balancer_is_reported_once(found: Found, text: str) -> None:
    (problem,) = f.cluster_problems(*found, SETTINGS)
    assert text in problem
