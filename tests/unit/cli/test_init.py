"""`broker-trio init`: its inventories pass the playbooks' checks."""

import json
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from broker_trio.cli.main import cli
from tests.unit.playbooks.inventories import SETTINGS
from tests.unit.playbooks.rendered import Rendered
from tests.unit.playbooks.tasks import example

SMALL = ("--nameservers", "10.0.0.1", "--broker", "10.0.0.1")


def init(directory: Path, *words: str, answers: str = "") -> Result:
    return CliRunner().invoke(cli, ["init", str(directory), *words], input=answers)


def replicas(hosts: Rendered, host: str = "ns1") -> list[tuple[str, int, str]]:
    found = hosts.say(
        host, "base", "hostvars | broker_trio.cluster.all_instances(groups['brokers'])"
    )
    return sorted((each["name"], each["id"], each["address"]) for each in found)


def test_options_give_a_secured_inventory_without_problems(tmp_path: Path) -> None:
    """Also where hosts have several jobs, and two brokers."""
    done = init(
        tmp_path / "shop", "--nameservers=10.0.0.1,10.0.0.2,ns.example", "--monitors=10.0.0.9",
        "--broker=10.0.0.1,10.0.0.4", "--broker=10.0.0.4,10.0.0.5", "--ssh-user=no",
        "--client-networks=10.1.2.3/16", "--json",
    )  # fmt: skip
    assert json.loads(done.stdout)["deploy"].endswith("/shop broker_trio.cluster.site")
    hosts = Rendered(tmp_path / "shop")
    assert (
        hosts.say(
            "ns1",
            "base",
            "hostvars | broker_trio.cluster.cluster_problems(groups, s)",
            s=SETTINGS,
        )
        == []
    )
    assert replicas(hosts) == [
        ("broker-a", 0, "10.0.0.1:10911"), ("broker-a", 1, "10.0.0.4:10911"),
        ("broker-b", 0, "10.0.0.4:10921"), ("broker-b", 1, "10.0.0.5:10911"),
    ]  # fmt: skip
    values = "[cluster_name, ansible_user, base_client_networks, cluster_auth, cluster_tls]"
    assert hosts.say("ns1", "base", values) == [
        "shop", "no", ["10.1.0.0/16"], "enforcing", "enforcing",
    ]  # fmt: skip
    assert hosts.say("ns1", "base", "my_tls_sources | list") == ["trust", "key"]
    assert hosts.say("ns1", "base", "groups.monitors + groups.consoles") == ["monitor1"] * 2
    secret = (tmp_path / "shop/.operator.secret").read_text().strip()
    assert hosts.say("ns1", "base", "accounts[0].secret") == secret


def test_no_inventory_to_start_from_has_a_group_that_would_fill_the_disk(tmp_path: Path) -> None:
    done = init(tmp_path / "shop", "--nameservers=10.0.0.1", "--broker=10.0.0.4,10.0.0.5")
    assert done.exit_code == 0
    for hosts in (Rendered(tmp_path / "shop"), example()):
        assert hosts.say("ns1", "base", "topics[0].name") == "orders"
        assert hosts.say("ns1", "base", "groups_of_consumers | default([])") == []


def test_a_third_replica_is_offered_with_its_cost_and_can_be_named(tmp_path: Path) -> None:
    offered = init(tmp_path / "two", "--nameservers=10.0.0.1", "--broker=10.0.0.4,10.0.0.5")
    assert "--broker MASTER,SLAVE,LEARNER keeps two, with 50 % more disk" in offered.stdout
    words = ("--nameservers=10.0.0.1", "--broker=10.0.0.4,10.0.0.5,10.0.0.6", "--pairs=2")
    done = init(tmp_path / "three", *words, "--balancer=10.0.0.9")
    assert "broker-b: master 10.0.0.5, slave 10.0.0.6, learner 10.0.0.4" in done.stdout
    assert "50 % more disk than a pair" in done.stdout
    assert [line.count("GET /master") for line in done.stdout.splitlines()].count(3) == 2
    hosts = Rendered(tmp_path / "three")
    problems = "hostvars | broker_trio.cluster.cluster_problems(groups, s)"
    assert hosts.say("ns1", "base", problems, s=SETTINGS) == []
    assert replicas(hosts)[2] == ("broker-a", 2, "10.0.0.6:10911")


@pytest.mark.parametrize(
    ("words", "expected"),
    [((), ["node1"]), (("--proxies=10.0.0.7,10.0.0.1",), ["proxy1", "node1"])],
)
def test_proxies_run_on_the_nameservers_unless_hosts_are_named(
    words: tuple[str, ...], expected: list[str], tmp_path: Path
) -> None:
    init(tmp_path, *SMALL, "--name=shop", *words)
    hosts = Rendered(tmp_path)
    assert hosts.say("node1", "base", "groups | broker_trio.cluster.proxy_hosts") == expected
    assert (
        hosts.say(
            "node1",
            "base",
            "hostvars | broker_trio.cluster.cluster_problems(groups, s)",
            s=SETTINGS,
        )
        == []
    )


def test_three_hosts_each_get_a_nameserver_and_a_replica(tmp_path: Path) -> None:
    done = init(tmp_path, "--name=shop", "--hosts=10.0.0.1,10.0.0.2,10.0.0.3")
    assert "broker-a: master 10.0.0.1, slave 10.0.0.2, learner 10.0.0.3" in done.stdout
    hosts = Rendered(tmp_path)
    groups = hosts.say("node1", "base", "[groups.nameservers, groups.brokers]")
    assert groups == [["node1", "node2", "node3"]] * 2
    assert replicas(hosts, "node1") == [("broker-a", n, f"10.0.0.{n + 1}:10911") for n in range(3)]
    problems = "hostvars | broker_trio.cluster.cluster_problems(groups, s)"
    assert hosts.say("node1", "base", problems, s=SETTINGS) == []


@pytest.mark.parametrize("is_typed", [True, False])
def test_three_nameservers_are_proposed_as_the_hosts_of_the_replicas(
    is_typed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("broker_trio.cli.init.is_typed", lambda: is_typed)
    asked = init(tmp_path / "asked", answers="shop\na,b,c\n" + "\n" * 8)
    assert ("[a,b,c]" in asked.output) is is_typed
    init(tmp_path / "given", "--name=shop", "--hosts=a,b,c")
    assert (tmp_path / "asked/hosts.yml").read_text() == (tmp_path / "given/hosts.yml").read_text()


@pytest.mark.parametrize(
    "words",
    [
        ("--hosts=a,b",),
        ("--hosts=a,b,a",),
        ("--hosts=a,b,c,d",),
        ("--hosts=a,b,c", "--nameservers=d"),
        ("--hosts=a,b,c", "--broker=d,e"),
    ],
)
def test_hosts_option_is_refused_for_another_layout(words: tuple[str, ...], tmp_path: Path) -> None:
    done = init(tmp_path / "new", *words)
    assert (done.exit_code, (tmp_path / "new").exists()) == (2, False)
    assert "--hosts" in done.stderr


def test_host_of_a_broker_is_named_after_it_unless_it_has_a_nameserver(tmp_path: Path) -> None:
    init(tmp_path, "--name=shop", "--nameservers=c,b", "--broker=b,a", "--monitors=a,d")
    groups = "[groups.nameservers, groups.brokers, groups.monitors] | map('sort')"
    hosts = Rendered(tmp_path)
    assert hosts.say("ns1", "base", groups) == [
        ["node1", "ns1"], ["broker-a1", "node1"], ["broker-a1", "monitor1"],
    ]  # fmt: skip
    assert replicas(hosts) == [("broker-a", 0, "b:10911"), ("broker-a", 1, "a:10911")]


@pytest.mark.parametrize(
    ("words", "is_offered"),
    [(("--broker=a,b",), True), (("--broker=a,b", "--pairs=2"), False), (("--broker=a",), False)],
)
def test_more_pairs_are_offered_where_each_host_has_one_broker(
    words: tuple[str, ...], is_offered: bool, tmp_path: Path
) -> None:
    done = init(tmp_path, "--name=shop", "--nameservers=c", *words)
    assert (done.exit_code, "--pairs N" in done.stdout) == (0, is_offered)


def test_answers_give_the_same_inventory_as_options(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A person is asked again after a wrong answer."""
    monkeypatch.setattr("broker_trio.cli.init.is_typed", lambda: True)
    answers = ["shop", "", "10.0.0.1", "a,b,c,d", "a, b c", "", "", "deploy", "10.1.0.0/16", ""]
    answers += ["0", "2", "lb.example", "", "10.9.0.0/28", "10.1.0.9"]
    asked = init(tmp_path / "asked", answers="\n".join(answers) + "\n")
    assert asked.exit_code == 0, asked.output
    assert "name at least one host" in asked.output
    init(
        tmp_path / "given", "--name=shop", "--nameservers=10.0.0.1", "--broker=a,b", "--broker=c",
        "--ssh-user=deploy", "--client-networks=10.1.0.0/16", "--pairs=2",
        "--balancer=lb.example", "--balancer-sources=10.9.0.0/28", "--canaries=10.1.0.9",
    )  # fmt: skip
    assert "canaries:\n  hosts:\n    canary1: " in (tmp_path / "given/hosts.yml").read_text()
    for name in ("hosts.yml", "group_vars/all/main.yml"):
        assert (tmp_path / "asked" / name).read_text() == (tmp_path / "given" / name).read_text()


def test_pairs_lie_crosswise_and_each_has_a_port_of_the_balancer(tmp_path: Path) -> None:
    done = init(
        tmp_path, "--name=shop", "--nameservers=10.0.0.1", "--broker=10.0.0.4,10.0.0.5",
        "--pairs=2", "--balancer=10.0.0.9",
    )  # fmt: skip
    hosts = Rendered(tmp_path)
    assert replicas(hosts) == [
        ("broker-a", 0, "10.0.0.4:10911"), ("broker-a", 1, "10.0.0.5:10911"),
        ("broker-b", 0, "10.0.0.5:10921"), ("broker-b", 1, "10.0.0.4:10921"),
    ]  # fmt: skip
    problems = "hostvars | broker_trio.cluster.cluster_problems(groups)"
    assert hosts.say("ns1", "base", problems) == []
    assert hosts.say("broker-a0", "base", "base_balancer_rule") == {
        "ports": [10913, 10914, 10923, 10924],
        "allowed": {"v4": ["10.0.0.9"], "v6": []},
    }
    assert "10.0.0.9:10921 to 10.0.0.5:10924 (GET /master on port 10923) or" in done.stdout


@pytest.mark.parametrize(
    "options",
    [
        ("--balancer=10.0.0.4",),
        ("--balancer=lb.example",),
        ("--balancer=10.0.0.9", "--balancer-sources=0.0.0.0/0"),
    ],
)
def test_unusable_balancer_is_refused(options: tuple[str, ...], tmp_path: Path) -> None:
    done = init(tmp_path / "new", *SMALL, "--broker=10.0.0.4,10.0.0.5", *options)
    assert (done.exit_code, "--balancer" in done.stderr) == (2, True)


def test_piped_answers_may_end_before_the_questions_about_failover(tmp_path: Path) -> None:
    done = init(tmp_path, answers="shop\n10.0.0.1\na,b\n\n\ndeploy\n\n\n")
    assert "no load balancer: Java clients wait up to 30 s after a failover" in done.stdout


def test_repeated_list_options_add_up(tmp_path: Path) -> None:
    init(tmp_path, *SMALL, "--name=shop", "--nameservers=NS.example 10.0.0.3, ns.example")
    found = Rendered(tmp_path).say("ns1", "base", "nameserver_addresses")
    assert found == ["10.0.0.1:9876", "ns.example:9876", "10.0.0.3:9876"]


def test_summary_warns_of_a_broker_without_a_slave(tmp_path: Path) -> None:
    lines = init(tmp_path, *SMALL, "--name=shop", "--broker=a,b").stdout.splitlines()
    assert "broker-a: master 10.0.0.1, NO SLAVE: one copy, and no failover" in lines
    assert "broker-b: master a, slave b" in lines


def test_secrets_are_private_and_ignored_by_git(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    made = json.loads(init(tmp_path, *SMALL, "--json").stdout)
    listed = ["git", "ls-files", "--others", "--exclude-standard"]
    public = subprocess.check_output(listed, cwd=tmp_path, text=True).split()
    assert public == [".gitignore", ".tls/ca.pem", "group_vars/all/main.yml", "hosts.yml"]
    private = set(map(Path, made["made"])) - {tmp_path / name for name in public}
    assert {path.stat().st_mode & 0o777 for path in private} == {0o600}
    assert private - set(map(Path, made["encrypt"])) == {tmp_path / ".operator.secret"}


def test_secure_finds_the_hidden_ca(tmp_path: Path) -> None:
    init(tmp_path, *SMALL)
    done = CliRunner().invoke(cli, ["secure", str(tmp_path), "--next-ca", "--json"])
    assert json.loads(done.stdout)["made"] == [
        f"{tmp_path}/.tls/next/ca.key", f"{tmp_path}/.tls/next/ca.pem",
    ]  # fmt: skip


@pytest.mark.parametrize(
    "option",
    [
        "--name={{ x }}", "--monitors=a/b", "--monitors=10.0.0.256", "--proxies=a:8081",
        "--nameservers=10.0.0", "--broker=A,a", "--broker=a,a", "--broker=a,", "--ssh-user=-x",
        "--client-networks=10.0.0.0/33", "--operator-networks=all", "--pairs=0", "--pairs=two",
        "--pairs=2", "--balancer=10.0.0.9", "--balancer=a:1", "--balancer-sources=10.0.0.9",
    ],
)  # fmt: skip
def test_bad_option_is_named_and_nothing_is_written(option: str, tmp_path: Path) -> None:
    done = init(tmp_path / "new", *SMALL, option)
    assert done.exit_code == 2
    assert option.partition("=")[0] in done.stderr
    assert not (tmp_path / "new").exists()


def test_missing_answers_name_the_options(tmp_path: Path) -> None:
    done = init(tmp_path / "new")
    assert done.exit_code == 1
    assert "--nameservers HOST" in done.stderr
    assert not (tmp_path / "new").exists()


def test_used_directory_is_refused(tmp_path: Path) -> None:
    (tmp_path / "hosts.yml").write_text("mine")
    assert init(tmp_path, *SMALL).exit_code == 3
    assert (tmp_path / "hosts.yml").read_text() == "mine"


ANSWERS = "shop\n10.0.0.1\n10.0.0.2,10.0.0.3\n\n\nann\n\n\n"


@pytest.mark.parametrize(
    "data",
    [
        ANSWERS.encode("utf-8-sig"),
        ANSWERS.replace("\n", "\r\n").encode(),
        ANSWERS.replace(",", " , ").encode(),
    ],
    ids=["byte-order-mark", "crlf", "spaces"],
)
def test_piped_answers_of_any_editor_give_the_same_inventory(tmp_path: Path, data: bytes) -> None:
    init(tmp_path / "clean", answers=ANSWERS)
    CliRunner().invoke(cli, ["init", str(tmp_path / "other")], input=data)
    for name in ("hosts.yml", "group_vars/all/main.yml"):
        assert (tmp_path / "clean" / name).read_text() == (tmp_path / "other" / name).read_text()


def test_piped_answers_in_utf_16_are_refused(tmp_path: Path) -> None:
    done = CliRunner().invoke(cli, ["init", str(tmp_path / "shop")], input=ANSWERS.encode("utf-16"))
    assert (done.exit_code, (tmp_path / "shop").exists()) == (1, False)
    assert "standard input: line 1 is not UTF-8; save it as UTF-8" in done.stderr


def test_wrong_piped_answer_does_not_shift_the_later_ones(tmp_path: Path) -> None:
    done = init(tmp_path / "shop", answers=ANSWERS.replace("shop", "my shop") + "\n" * 9)
    assert (done.exit_code, (tmp_path / "shop").exists()) == (2, False)
    assert "'my shop' is not a name" in done.stderr


def test_broker_option_may_have_spaces_around_its_comma(tmp_path: Path) -> None:
    done = init(tmp_path / "shop", "--nameservers=10.0.0.1", "--broker=10.0.0.2 , 10.0.0.3")
    assert "master 10.0.0.2, slave 10.0.0.3" in done.stdout


def test_only_a_proxy_on_its_own_host_gets_a_worker_for_each_core(tmp_path: Path) -> None:
    proxies = "--proxies=10.0.0.1,10.0.0.7,10.0.0.8"
    init(tmp_path, *SMALL, "--name=shop", "--monitors=10.0.0.8", proxies)
    lines = (tmp_path / "hosts.yml").read_text().splitlines()
    assert [line.strip() for line in lines if "worker" in line] == [
        'proxy1: {ansible_host: "10.0.0.7", grpc_proxy_worker_per_core: true}'
    ]
