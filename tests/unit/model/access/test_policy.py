"""Which names and addresses an entry covers, and which of two entries wins."""

import pytest

from broker_trio.model.access.policy import Need, allows_anything, deciding, read_entry

PUB = ("Pub",)


def test_entry_covers_exactly_its_names():
    for pattern, covered, others in (
        ("Topic:ab*", "Topic:ab Topic:abc", "Topic:a Topic:ac Group:ab"),
        ("Topic:ab", "Topic:ab", "Topic:a Topic:abc"),
        ("Namespace:dev", "Topic:dev%a Group:dev%a", "Topic:dev Topic:dev2%a Cluster:dev%a"),
        ("Namespace:d*", "Topic:dev%a", "Topic:dev Topic:e%a"),
        ("Namespace:Namespace", "Topic:Namespace%a", "Topic:Topic%a"),
        ("Topic:dev%a", "Topic:dev%a", "Topic:dev%a%b"),
        (" * ", "Topic:a Cluster:c", ""),
    ):
        entries, names = [read_entry(pattern, PUB)], f"{covered} {others}".split()
        assert [one for one in names if deciding(entries, Need(PUB, one), "h")] == covered.split()


def test_one_of_the_wanted_actions_is_enough():
    entries = [read_entry("*", [action]) for action in ("Get", "All", "Pub")]
    need = Need(("Sub", "Get"), "Topic:a")
    assert [deciding([one], need, "h") for one in entries] == [*entries[:2], None]


def test_denial_wins_among_equally_precise_entries():
    allow, deny = read_entry("Namespace:d", PUB), read_entry("Topic:d%*", PUB, decision="Deny")
    for entries in ([allow, deny], [deny, allow]):
        assert deciding(entries, Need(PUB, "Topic:d%a"), "h") is deny


def test_anonymous_exists_only_where_an_entry_allows_something():
    near = read_entry("*", PUB, ["10.0.0.7/24", "fd00::/8"])
    entries = [near, read_entry("*", PUB, ["10.5.5.5"]), read_entry("*", PUB, decision="Deny")]
    hosts = ["10.0.0.9", "[::ffff:10.0.0.9]", "[fd00::1]", "10.0.1.9", "name"]
    assert [host for host in hosts if allows_anything(entries, host)] == hosts[:3]
    assert allows_anything([read_entry("*", PUB)], "name")


def test_entry_has_at_most_64_proper_sources_and_a_printable_name():
    sources = [f"10.0.0.{n}" for n in range(65)]
    assert len(read_entry("*", PUB, sources[:64]).source_ips) == 64
    for resource, given, cause in (
        ("*", sources, "limit"),
        ("*", ["fe80::1%eth0"], "not an IP"),
        ("Topic:a\x07", [], "not a resource"),
    ):
        with pytest.raises(ValueError, match=cause):
            read_entry(resource, PUB, given)
