"""A command that is told no nameserver asks those that this host's own servers name."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from broker_trio.ops.connection import default_nameservers as here
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.default_nameservers import ENVIRONMENT
from broker_trio.ops.connection.target import ClusterTarget
from tests.unit.cli.commands import Run
from tests.unit.cli.fake_cluster import NAMESERVER

BROKER_FILE = """broker_name = "broker-a"
listen = "10.0.0.4:10911"
nameservers = ["10.0.0.1:9876", "10.0.0.2:9876"]
"""
NAMESERVER_FILE = """listen = "10.0.0.2:9876"
[witness]
others = ["10.0.0.1:9876", "10.0.0.3:9876"]
"""


def put(directory: Path, **texts: str) -> None:
    directory.mkdir(exist_ok=True)
    for name, text in texts.items():
        (directory / f"{name.replace('_', '-')}.toml").write_text(text)


def test_a_broker_names_its_nameservers_and_a_nameserver_itself_and_the_others(
    config_directory: Path,
) -> None:
    """Both may be on one host: each address once, those of the broker first."""
    put(config_directory, broker_a_1=BROKER_FILE)
    assert here.default_nameservers() == ("10.0.0.1:9876", "10.0.0.2:9876")
    put(config_directory, nameserver=NAMESERVER_FILE)
    assert here.default_nameservers() == ("10.0.0.1:9876", "10.0.0.2:9876", "10.0.0.3:9876")
    (config_directory / "broker-a-1.toml").unlink()
    assert here.default_nameservers() == ("10.0.0.2:9876", "10.0.0.1:9876", "10.0.0.3:9876")


@pytest.mark.parametrize(
    ("text", "address"),
    [("", "127.0.0.1:9876"), ('listen = "0.0.0.0:9886"', "127.0.0.1:9886")],
)
def test_a_nameserver_that_listens_anywhere_is_asked_here(
    config_directory: Path, text: str, address: str
) -> None:
    put(config_directory, nameserver=text)
    assert here.default_nameservers() == (address,)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("nameservers = [", "invalid TOML"),
        ('nameservers = ["http://10.0.0.1"]', "not a list of host:port"),
        ("nameservers = 3", "not a list of host:port"),
    ],
)
def test_a_file_that_names_none_ends_nothing(
    config_directory: Path, text: str, problem: str
) -> None:
    """The others count; without one the usual address is asked, and the failure says why."""
    put(config_directory, broken=text)
    assert here.default_nameservers() == (here.DEFAULT_NAMESERVER,)
    source, advice = here.why_these((here.DEFAULT_NAMESERVER,))
    assert str(config_directory / "broken.toml") in source
    assert problem in source
    assert advice in {"fix the file", "run the same command as root"}
    put(config_directory, whole=BROKER_FILE)
    assert len(here.default_nameservers()) == 2


def test_host_without_servers_uses_loopback(config_directory: Path) -> None:
    for _ in range(2):
        assert here.read_host_nameservers(config_directory) == here.HostNameservers((), (), "")
        config_directory.mkdir(exist_ok=True)
    put(config_directory, lone='broker_name = "broker-a"')
    assert here.read_host_nameservers(config_directory).addresses == ()


def test_unreadable_config_directory_is_reported(
    config_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(self: Path) -> None:
        raise PermissionError(13, "Permission denied", str(self))

    monkeypatch.setattr(Path, "iterdir", refuse)
    monkeypatch.setattr(here.os, "geteuid", lambda: 1000)
    source, advice = here.why_these((here.DEFAULT_NAMESERVER,))
    assert source == f"cannot read this host's nameservers: {config_directory}: Permission denied"
    assert advice == "run the same command as root"


def test_advice_for_many_groups_reads_the_hosts_files_once(
    config_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(config_directory, broker_a_1=BROKER_FILE)
    target = ClusterTarget(here.default_nameservers(), timeout_s=1)
    read_text = Mock(wraps=here.read_text)
    monkeypatch.setattr(here, "read_text", read_text)
    commands = [f"broker-trio group why g{number}" for number in range(3)]
    assert [next_command(command, target) for command in commands] == commands
    read_text.assert_called_once()


def test_commands_go_there(run: Run, config_directory: Path) -> None:
    """Without a word; an option and the variable go before. No advice repeats what is known."""
    put(config_directory, broker_a_1=f'nameservers = ["{NAMESERVER}"]')
    assert [row["broker"] for row in run.json("cluster", "list")["brokers"]]
    put(config_directory, broker_a_1=BROKER_FILE)
    lost = run("cluster", "list", code=4)
    assert (
        f"{config_directory}/broker-a-1.toml of this host names 10.0.0.1:9876; 10.0.0.2:9876"
        in lost.stderr
    )
    assert "next: on their hosts: systemctl status broker-trio-nameserver, or -n" in lost.stderr
    assert f"export {ENVIRONMENT}=HOST:PORT" in lost.stderr
    assert run("cluster", "list", "-n", NAMESERVER).exit_code == 0
    wrong = run("topic", "route", "nothing", "-n", NAMESERVER)
    assert f"next: broker-trio topic list -n {NAMESERVER}" in wrong.stderr


def test_the_variable_goes_before_the_files(
    run: Run, config_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(config_directory, broker_a_1=BROKER_FILE)
    monkeypatch.setenv(ENVIRONMENT, NAMESERVER)
    assert run("cluster", "list").exit_code == 0
    assert "-n" not in run("topic", "route", "nothing").stderr


def test_without_any_the_usual_advice(run: Run) -> None:
    lost = run("cluster", "list", "-n", "127.0.0.1:1", code=4)
    assert "next: broker-trio up, or -n HOST:PORT, or export BROKER_TRIO_NAMESERVER" in lost.stderr
    shown = run("cluster", "list", "--help").output
    assert "those of this host's servers" in " ".join(shown.split())


def test_local_cluster_advice_is_not_given_on_hosts(config_directory: Path) -> None:
    unit = "on their hosts: systemctl status broker-trio-nameserver"
    assert here.why_these(("10.0.0.9:9876",)) == ("", unit)
    assert here.why_these(("127.0.0.1:1",)) == ("", "broker-trio up")
    put(config_directory, broker_a_1=BROKER_FILE)
    assert here.why_these(("127.0.0.1:1",)) == ("", unit)


def test_doctor_says_whose_addresses_it_asked(run: Run, config_directory: Path) -> None:
    put(config_directory, broker_a_1=BROKER_FILE)
    lost = run("doctor", code=4)
    assert "of this host names 10.0.0.1:9876; 10.0.0.2:9876" in lost.stderr
