"""What people write into inventories is understood, or refused with variable, value and example."""

import re
from contextlib import suppress
from typing import Any

import pytest
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator

from tests.unit.playbooks.inventories import SETTINGS, Found, cluster, pair, pair_of
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters, inventory_module, tree

f = filters()
variables = inventory_module("variables")
MINE = {"ansible_host": "10.0.0.3", "broker_name": "a"}


def problems(found: Found) -> list[str]:
    message: list[str] = f.cluster_problems(*found, SETTINGS)
    return message


@pytest.mark.parametrize(
    ("name", "written", "read"),
    [
        ("broker_port", " 10911 ", 10_911),
        ("allow_insecure_listen", "True", True),
        ("broker_on_root_disk", "false", False),
        ("broker_disks", "/srv/disk1", ["/srv/disk1"]),
        ("broker_disks", "/srv/a, /srv/b", ["/srv/a", "/srv/b"]),
        ("base_client_networks", "[10.1.0.0/16, '10.2.0.0/16']", ["10.1.0.0/16", "10.2.0.0/16"]),
        ("prometheus_arguments", "--enable-feature=a,b", ["--enable-feature=a,b"]),
        ("broker_settings", "{'log_json': True}", {"log_json": True}),
        ("broker_settings", '{"log_json": true}', {"log_json": True}),
        ("cluster_name", 2026, "2026"),
        ("broker_data", None, ""),
        ("broker_takeover", "AUTO", "auto"),
        ("broker_flush", "async_flush", "ASYNC_FLUSH"),
        ("broker_alone", "Go-On ", "go_on"),
        ("tls_mode", "Permissive", "permissive"),
    ],
)
def test_a_variable_is_read_in_its_type(name: str, written: object, read: object) -> None:
    """Text is what INI files and `-e` have for it; nothing written is what the role assumes."""
    assert f.option_value(written, name) == read


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"broker_port": "10911x"}, "broker_port: '10911x' is not an integer; write digits only"),
        ({"broker_mode": "asynchronous"}, "broker_mode: 'asynchronous' is not one of sync, async"),
        ({"base_firewall": ""}, "base_firewall is blank; write true, or delete the line"),
        ({"broker_port": None}, "broker_port is blank; write 10911, or delete the line"),
        (
            {"broker_on_root_disk": "maybe"},
            "broker_on_root_disk: 'maybe' is neither true nor false",
        ),
        ({"broker_data": ["/srv"]}, "broker_data: ['/srv'] is not a string; write it in quotes"),
        (
            {"broker_settings": "{store:{retention_hours:7}}"},
            "is not a dictionary; write it in YAML, or as JSON",
        ),
        (
            {"ansible_host": "http://a"},
            "ansible_host: 'http://a' is not a host; write a name or an IP",
        ),
        ({"ansible_host": 1234}, "ansible_host: 1234 is a number; write the address"),
        (
            {"base_client_networks": "10.0.0.0/33"},
            "'10.0.0.0/33' is not a network; write one like 10.30",
        ),
        (
            {"allow_insecure_listen": "maybe"},
            "allow_insecure_listen: 'maybe' is neither true nor false",
        ),
        ({"base_firewall": None}, "base_firewall is blank; write true"),
        ({"cluster_name": None}, 'cluster_name is blank; write "orders", or delete the line'),
        (
            {"broker_instances": [{"broker_id": "x"}]},
            "broker_instances: broker_id: 'x' is not an integer",
        ),
    ],
)
def test_unparsable_value_is_refused_before_contacting_hosts(
    variables: dict[str, Any], message: str
) -> None:
    """One line with the host, the variable, the value and an example; no other mistake follows."""
    found = cluster(a={**MINE, **variables})
    (text,) = f.blocking_problems(*found)
    assert text.startswith("a: ")
    assert message in text
    assert problems(found) == [text]


WRITTEN = (
    None, "", " ", "yes", "false", True, False, "12", 12, 0, 1.0, "a, b", "/srv/x", ["a"], [1],
    [{"a": 1}], {"a": 1}, '{"a": true}', "{a: 1}", "{'a': 1}", "[a, b]", '[{"a": true}]', "sync",
    " sync", "SYNC_FLUSH", "a=1",
)  # fmt: skip


def test_roles_accept_every_value_that_preflight_accepts() -> None:
    """Ansible validates each variable as its role begins: by then half a cluster is deployed."""
    declared = {}
    for path in PLAYBOOKS.glob("roles/*/meta/argument_specs.yml"):
        declared |= tree(path)["argument_specs"]["main"]["options"]
    read, refused = 0, []
    for name, spec in declared.items():
        for value in WRITTEN:
            with suppress(ValueError):
                f.option_value(value, name)
                read += 1
                known = {key: each for key, each in spec.items() if key != "description"}
                result = ArgumentSpecValidator({name: known}).validate({name: value})
                refused += result.error_messages
    assert refused == []
    assert read > 100


def test_a_secret_is_not_repeated() -> None:
    """Recaps and terminals keep what a refusal says."""
    (text,) = f.blocking_problems(*cluster(a={**MINE, "broker_pair_key": ["no text, but secret"]}))
    assert text == "a: broker_pair_key: its value is not a valid str"


def test_variable_of_an_unused_role_is_ignored() -> None:
    hostvars, groups = cluster(a=MINE)
    for variables_of in hostvars.values():
        variables_of |= {"alertmanager_page": None, "prometheus_port": "", "my_own": None}
    hostvars["ns1"]["broker_disks"] = None
    assert problems((hostvars, groups)) == []
    assert f.first_deployment_problems(hostvars, groups) == []


def test_invalid_server_settings_are_refused_without_hosts() -> None:
    """Preflight runs the server's own check of single values and of the rules between them."""
    store = {"retention_hours": "lots"}
    (text,) = problems(cluster(a={**MINE, "broker_settings": {"store": store}}))
    assert text.startswith("a: broker_settings: [store] retention_hours: ")
    unused = {"replication": {"key_file": "/x"}}
    settings = {**SETTINGS, "broker": {**SETTINGS["broker"], "replication": {"key_file": {}}}}
    found = cluster(a={**MINE, "broker_settings": unused})
    assert f.cluster_problems(*found, settings) == [
        "a: broker_settings: replication.key_file without replication.peer"
    ]


def test_mistake_shared_by_many_hosts_is_reported_once() -> None:
    """The report names their group, because the cause is one typo in group_vars."""
    hostvars, groups = pair_of(0, 1)
    for host in hostvars:
        hostvars[host]["broker_mod"] = "sync"
    for host in groups["brokers"]:
        hostvars[host]["broker_port"] = "x"
    number, name = problems((hostvars, groups))
    assert number.startswith("group brokers: broker_port: 'x' is not an integer")
    assert name == "group all: unknown variable broker_mod, is it broker_mode?"


def test_a_name_in_other_letters_is_unknown() -> None:
    """Windows and forms like capitals; nothing would read them."""
    variables = {"CLUSTER_ADDRESS": "10.0.0.9", "Broker-Port": 1, "my_own": 1}
    assert problems(cluster(a={**MINE, **variables})) == [
        "a: unknown variable Broker-Port, is it broker_port?",
        "a: unknown variable CLUSTER_ADDRESS, is it cluster_address?",
    ]


def test_misspelt_groups_are_refused_with_the_right_name() -> None:
    """Nobody would be deployed, and Prometheus would lose all targets."""
    hostvars, groups = pair_of(0, 1)
    wrong = {"all": groups["all"], "nameserver": ["ns1", "ns2"], "Brokers": ["a0", "a1"]}
    one, other = f.blocking_problems(hostvars, wrong)
    assert one.endswith("is it group nameserver? rename that to nameservers")
    assert other.endswith("is it group Brokers? rename that to brokers")


def test_the_examples_key_begins_no_cluster() -> None:
    """Who runs with it already is warned each time, and deployed as before."""
    hostvars, groups = pair_of(0, 1)
    bare: dict[str, Any] = {"witness": False, "stores": [], "units": {}}
    for variables in hostvars.values():
        variables |= {"broker_pair_key": "an example that nobody should use"}
        variables["host_now"] = {"facts": dict(bare)}
    (refused,) = f.first_deployment_problems(hostvars, groups)
    assert refused.startswith("group brokers: broker_pair_key is the one of inventory/example")
    hostvars["a0"]["host_now"]["facts"]["stores"] = ["/var/lib/broker-trio/broker-a-1"]
    assert f.first_deployment_problems(hostvars, groups) == []
    assert refused in f.preflight_notes(hostvars, groups)


def test_an_id_above_2_is_noticed() -> None:
    """Who runs with it is only warned."""
    hostvars, groups = pair_of(0, 3)
    assert problems((hostvars, groups)) == []
    assert any(
        "has broker_id 3 on a1: write 0, 1 or 2" in text
        for text in f.preflight_notes(hostvars, groups)
    )


def test_a_comment_in_a_value_is_noticed() -> None:
    """Below [group:vars] of an INI file it belongs to the value."""
    hostvars, groups = cluster(a={**MINE, "cluster_name": "orders  # ours"})
    assert any(
        "'orders  # ours' contains a comment" in text
        for text in f.preflight_notes(hostvars, groups)
    )


def test_a_key_that_no_instance_has_is_noticed() -> None:
    """It would be ignored: the mode of a pair is its hosts'."""
    instances = [{"broker_name": "a", "broker_mode": "async"}]
    notes = f.preflight_notes(
        *cluster(a={"ansible_host": "10.0.0.3", "broker_instances": instances})
    )
    assert any("broker_instances: broker_mode is ignored there" in text for text in notes)


def test_copied_playbooks_report_missing_alert_rules(tmp_path: Any) -> None:
    """Alert rules stand beside them in a checkout; without them no alert would ever fire."""
    groups = {"monitors": ["m1"]}
    assert f.missing_directories(f.shipped_path("grafana/rules"), groups) == []
    assert "no alert rules in" in f.missing_directories(str(tmp_path / "rules"), groups)[0]
    assert f.missing_directories(str(tmp_path / "rules"), {}) == []


def test_refusal_of_a_word_does_not_advise_its_opposite() -> None:
    with pytest.raises(ValueError, match=r"'automatic' is not one of manual, auto$"):
        f.option_value("automatic", "broker_takeover")


def test_roles_leave_fixed_words_to_the_reader_that_takes_any_letter_case() -> None:
    """Ansible would refuse them by the argument specs, and a raw value would be misread."""
    names = "|".join(inventory_module("variables").CHOICES)
    raw = re.compile(rf"\b({names})\b *(==|!=|in |}}}})|(get\(|\[)\"({names})\"")
    files = [path for path in PLAYBOOKS.rglob("*") if path.suffix in (".yml", ".j2", ".py")]
    assert [path for path in files if raw.search(path.read_text())] == []
    specs = PLAYBOOKS.glob("roles/*/meta/argument_specs.yml")
    assert [path for path in specs if "choices:" in path.read_text()] == []


@pytest.mark.parametrize(
    "written",
    [{"broker_retention": "120M"}, {"broker_settings": {"timers": {"delay_s_max": "6M"}}}],
)
def test_duration_that_may_mean_months_is_refused(written: dict[str, Any]) -> None:
    assert "could be minutes or months" in "".join(f.cluster_problems(*pair(**written)))
