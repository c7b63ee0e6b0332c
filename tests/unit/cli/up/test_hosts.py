"""`up --listen` and `--advertise`, and its options as variables, before anything runs."""

import socket
from pathlib import Path

import pytest

from broker_trio.broker import config as broker
from broker_trio.cli.up import command
from broker_trio.cli.up.children import Child, Ready
from broker_trio.cli.up.plan import UpPlan, environment_of, toml_of
from broker_trio.cli.up.view import described, who_can_connect
from broker_trio.model.errors import ConfigError
from broker_trio.model.settings.load import load
from broker_trio.namesrv import config as nameserver
from broker_trio.ops.drill.run.local_cluster import who_of
from tests.unit.cli.commands import invoke
from tests.unit.cli.up.fake_process import FakeProcess

OPEN = ("--listen", "0.0.0.0", "--advertise", "192.0.2.1", "--allow-insecure-listen")


@pytest.fixture
def planned(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    """Runs `up` as far as its plan."""
    plans = []
    monkeypatch.setattr(command, "check_ports", lambda _: None)
    monkeypatch.setattr(command, "run_fleet", lambda plan, **_: plans.append(plan))
    monkeypatch.setenv("BROKER_TRIO_UP_DIR", str(tmp_path))

    def plan(*words: str) -> UpPlan:
        invoke("up", *words, code=0)
        return plans.pop()

    return plan


def configs(plan: UpPlan, environ: dict[str, str] | None = None):
    """The settings that the first nameserver and the first broker load."""
    return [
        load(kind, toml_of(one, plan.nameservers), environment_of(one, environ or {}), check)
        for one, kind, check in (
            (plan.nameservers[0], nameserver.NameserverConfig, nameserver.check),
            (plan.brokers[0], broker.BrokerConfig, broker.check),
        )
    ]


def test_servers_bind_one_host_and_advertise_another(planned) -> None:
    names, master = configs(planned(*OPEN, "--nameservers", "2"))
    assert (names.listen, names.http.address) == ("0.0.0.0:9876", "0.0.0.0:9878")
    assert names.witness.others == ("127.0.0.1:9886",)
    assert (master.listen, master.address) == ("0.0.0.0:10911", "192.0.2.1:10911")
    assert master.nameservers == ("192.0.2.1:9876", "192.0.2.1:9886")
    assert master.replication.peer == "192.0.2.1:10921"
    assert master.replication.listen == "127.0.0.1:10912"
    assert master.connect_via == {"192.0.2.1": "127.0.0.1"}


def test_default_stays_on_loopback_even_with_the_insecure_switch(planned) -> None:
    names, master = configs(planned("--allow-insecure-listen"))
    assert (names.listen, master.listen) == ("127.0.0.1:9876", "127.0.0.1:10911")
    assert not names.allow_insecure_listen
    assert (master.address, master.connect_via, master.replication.listen) == ("", {}, "")


def test_ipv6_host_gets_brackets(planned) -> None:
    _, master = configs(planned("--advertise", "2001:DB8:0::1"))
    assert master.address == "[2001:db8::1]:10911"
    assert master.connect_via == {"2001:db8::1": "127.0.0.1"}


def test_output_and_drills_name_the_advertised_host(planned) -> None:
    plan = planned(*OPEN)
    ready = Ready("192.0.2.1:10911", "0.0.0.0:10913")
    (shown,) = described([Child(plan.brokers[0], FakeProcess(1, None), reported=ready)], {})[
        "brokers"
    ]
    assert (shown["address"], shown["http"]) == ("192.0.2.1:10911", "192.0.2.1:10913")
    assert "Other machines can connect" in who_can_connect(plan.hosts, is_secure=False)
    config = plan.nameservers[0].directory.with_suffix(".toml")
    config.write_text(toml_of(plan.nameservers[0], plan.nameservers))
    assert who_of(config) == "192.0.2.1:9876"


def test_options_come_from_variables_unless_typed(planned, monkeypatch) -> None:
    assert all(param.envvar for param in command.up.params)
    monkeypatch.setenv("BROKER_TRIO_UP_SINGLE", "true")
    monkeypatch.setenv("BROKER_TRIO_UP_BROKER_PORT", "20911")
    assert [one.port for one in planned().brokers] == [20911]
    assert [one.port for one in planned("--broker-port", "30911").brokers] == [30911]


def test_nameservers_take_settings_from_their_own_variables(planned) -> None:
    environ = {"BROKER_TRIO_NAMESERVER__CLUSTER_NAME": "a", "BROKER_TRIO__CLUSTER_NAME": "b"}
    assert [each.cluster_name for each in configs(planned(), environ)] == ["a", "b"]


@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        ("--listen 0.0.0.0", 2, "give --advertise"),
        ("--advertise ::", 2, "clients cannot connect to [::]"),
        ("--listen 0.0.0.0:9876", 2, "ports are set by --nameserver-port"),
        ("--advertise a/b", 2, "'a/b' is not a host"),
        ("--listen 0.0.0.0 --advertise 127.0.0.1", 3, "add --secure, or --allow-insecure-listen"),
        ("--listen 192.0.2.1 --secure", 1, "give an address of this machine"),
    ],
)
def test_bad_host_is_refused_before_anything_is_written(tmp_path, words, code, text) -> None:
    result = invoke("up", "--dir", str(tmp_path), *words.split(), code=code)
    assert text in " ".join(result.stderr.split())
    assert list(tmp_path.iterdir()) == []


def test_advertised_name_that_does_not_resolve_is_refused(tmp_path, monkeypatch) -> None:
    def unknown(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    result = invoke("up", "--dir", str(tmp_path), "--advertise", "mq.invalid", code=1)
    assert "--advertise mq.invalid" in result.stderr
    assert "/etc/hosts" in result.stderr


def test_ports_are_checked_on_the_listen_address(tmp_path) -> None:
    with socket.create_server(("127.0.0.2", 0)) as taken:
        port = str(taken.getsockname()[1])
        words = ("--listen", "127.0.0.2", "--nameserver-port", port, "--broker-port", "0")
        result = invoke("up", "--dir", str(tmp_path), *words, code=1)
    assert f"port {port} (nameserver-1, remoting) is taken" in result.stderr


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('hairpin_host = "127.0.0.1"', "hairpin_host without address"),
        ('address = "a:1"\nhairpin_host = "b:1"', "hairpin_host: 'b:1' is not a host"),
    ],
)
def test_bad_hairpin_host_is_refused(text: str, problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        load(broker.BrokerConfig, text, {}, broker.check)
