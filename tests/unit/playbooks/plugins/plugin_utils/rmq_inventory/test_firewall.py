"""Who may connect to a host: names are looked up there, and no entry of the inventory is lost."""

from typing import Any

import pytest

from tests.unit.playbooks.inventories import Found, cluster
from tests.unit.playbooks.playbooks import filters, inventory_module, plugin

f = filters()


def seen(address: str, source: str = "") -> dict[str, list[str]]:
    """What a host says of another one."""
    return {"addresses": [address], "sources": [source] if source else []}


def named(peers: dict[str, Any], **values: Any) -> Found:
    """A broker whose address is a name, and a nameserver that reported this about the others."""
    hostvars, groups = cluster(a={"broker_name": "a", "ansible_host": "a.example.com", **values})
    hostvars["ns1"]["host_now"] = {"facts": {"peers": peers}}
    return hostvars, groups


def test_a_name_opens_the_firewall_for_its_address() -> None:
    """The host's DNS counts, for the controller may see another one."""
    found = named({"a.example.com": {"addresses": ["10.0.0.7", "fd00::7"], "sources": []}})
    allowed = f.allowed_addresses(*found, "ns1")
    assert allowed == {"v4": ["10.0.0.1", "10.0.0.2", "10.0.0.7"], "v6": ["fd00::7"]}


@pytest.mark.parametrize("peers", [{}, {"a.example.com": seen("127.0.0.1")}])
def test_an_allow_list_that_would_lose_an_entry_is_an_error(peers: dict[str, Any]) -> None:
    """Reported by preflight, and by the role if it comes to that: the cluster would cut
    itself off.
    """
    found = named({"10.0.0.1": seen("10.0.0.1"), **peers})
    with pytest.raises(ValueError, match=r"ansible_host of a: 'a\.example\.com' .* block it"):
        f.allowed_addresses(*found, "ns1")


def test_a_name_that_only_ssh_knows_does_no_harm() -> None:
    """Where the cluster uses another address than Ansible."""
    found = named({}, cluster_address="10.0.0.7")
    assert "10.0.0.7" in f.allowed_addresses(*found, "ns1")["v4"]
    assert "a.example.com" not in f.names_to_resolve(*found, "ns1")


def test_a_monitor_may_have_a_name_that_hosts_do_not_know(monkeypatch: pytest.MonkeyPatch) -> None:
    """No server of ours connects to it, and the controller does."""
    hostvars, groups = cluster(a={"broker_name": "a"})
    hostvars["m1"] = {"ansible_host": "m1.example.com"}
    groups["monitors"] = ["m1"]
    monkeypatch.setattr(
        inventory_module("firewall"), "looked_up", {"m1.example.com": ["10.0.0.9"]}.get
    )
    assert "10.0.0.9" in f.allowed_addresses(hostvars, groups, "ns1")["v4"]


def test_host_local_addresses_are_left_out() -> None:
    """A host's own name may mean all that it has, and nftables takes no address with a zone."""
    found = named({"a.example.com": {"addresses": ["10.0.0.7", "fe80::7%eth0"], "sources": []}})
    assert f.allowed_addresses(*found, "ns1") == {
        "v4": ["10.0.0.1", "10.0.0.2", "10.0.0.7"],
        "v6": [],
    }


def test_networks_of_clients_are_let_in_as_they_are_written() -> None:
    """IPv4 and IPv6, each in the rule that nftables has for it."""
    hostvars, groups = cluster(a={"broker_name": "a"})
    hostvars["ns1"]["base_client_networks"] = "10.30.0.0/16, fd00:86::/64"
    allowed = f.allowed_addresses(hostvars, groups, "ns1")
    assert allowed == {
        "v4": ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.30.0.0/16"], "v6": ["fd00:86::/64"],
    }  # fmt: skip


FACTS: dict[str, Any] = {
    "python": "3.11", "systemd": 252, "asked_at": 0, "clock": 0, "taken": {}, "volumes": {},
    "has_address": True,
}  # fmt: skip


def preflight_problems(found: Found, host: str, peers: dict[str, Any]) -> list[str]:
    """What preflight says of a host that reported this."""
    found[0][host] |= {"host_now": {"facts": {**FACTS, "peers": peers}}, "host_seen_at": 0.0}
    messages: list[str] = f.problems_of_hosts(*found, [host], {})
    return messages


def test_a_host_that_others_would_not_let_in_is_named() -> None:
    """Its packets carry the address that its routes choose, and the firewall drops that one."""
    found = cluster(a={"broker_name": "a"})
    others = {"10.0.0.1": seen("10.0.0.1", "10.0.0.99"), "10.0.0.2": seen("10.0.0.2", "10.0.0.3")}
    (text,) = preflight_problems(found, "a", others)
    assert text.startswith("a: connects to ns1 from 10.0.0.99, which the firewall there would drop")
    assert text.endswith("write cluster_address: 10.0.0.99, or base_client_networks: [10.0.0.99]")
    found[0]["ns1"]["base_client_networks"] = ["10.0.0.0/24"]
    assert preflight_problems(found, "a", others) == []


def test_a_name_that_is_a_loopback_at_home_is_refused() -> None:
    """Debian writes the host's own name beside 127.0.1.1, and there nobody else reaches it."""
    found = named({})
    others = {"10.0.0.1": seen("10.0.0.1", "10.0.0.7"), "10.0.0.2": seen("10.0.0.2", "10.0.0.7")}
    at_home = {"a.example.com": seen("127.0.1.1", "127.0.0.1")}
    texts = preflight_problems(found, "a", {**others, **at_home})
    assert "ansible_host of a: 'a.example.com' is 127.0.1.1 on that host itself" in texts[0]
    assert texts[0].endswith("write cluster_address: 10.0.0.7")


def test_host_resolves_names() -> None:
    """An IP address is its own; one that nobody knows has none."""
    rmq_host = plugin("modules/rmq_host.py")
    home = {"addresses": ["127.0.0.1"], "sources": ["127.0.0.1"]}
    assert rmq_host.peers(["127.0.0.1", ""]) == {
        "127.0.0.1": home,
        "": {"addresses": [], "sources": []},
    }
