"""Doctor asks the servers of its own host whether they serve, at ports of this test."""

import json
import socket
from itertools import repeat
from pathlib import Path
from unittest import mock

import pytest
import trio

from broker_trio.cli.doctor import local_servers, own_address, silent_server
from broker_trio.metrics.http import Readiness
from broker_trio.ops.doctor.findings import Finding
from broker_trio.runtime.network import RealNetwork
from tests.readiness import serve_readiness
from tests.unit.cli.commands import invoke

RECOVERS = Readiness(ready=False, reasons=("recovering the store",), progress={"logs": 0.43})


def put(directory: Path, name: str, address: str) -> None:
    directory.mkdir(exist_ok=True)
    (directory / name).write_text(f'[http]\naddress = "{address}"\n')


def test_each_server_of_the_host_is_checked(config_directory: Path) -> None:
    with (
        serve_readiness(repeat(Readiness(ready=True))) as good,
        serve_readiness(repeat(RECOVERS)) as bad,
    ):
        put(config_directory, "nameserver.toml", good)
        put(config_directory, "broker-a-1.toml", f"0.0.0.0:{bad.partition(':')[2]}")
        broker, nameserver = local_servers.of_this_host()
        done = invoke("doctor", "--host", "--json")
    assert nameserver == Finding("ok", "serves", "nameserver", f"ready at http://{good}/readyz")
    assert broker == Finding(
        "fail", "serves", "broker-a/1",
        "running, but not ready: recovering the store (logs 43%)",
        "journalctl -u broker-trio-broker@broker-a-1 -n 50",
    )  # fmt: skip
    assert done.exit_code == 1
    assert broker._asdict() in json.loads(done.stdout)["findings"]


def test_unanswered_http_port_is_a_failure(config_directory: Path) -> None:
    with serve_readiness(repeat(RECOVERS)) as address:
        pass
    put(config_directory, "nameserver.toml", address)
    found, *causes = local_servers.of_this_host()
    assert {"mount", "last exit"} <= {cause.check for cause in causes}
    assert (found.level, found.advice) == ("fail", "systemctl status broker-trio-nameserver")
    assert found.text == f"no response at http://{address}/readyz within 2 s"


def test_server_without_an_http_port_is_named(config_directory: Path) -> None:
    put(config_directory, "broker-a-1.toml", "")
    (found,) = local_servers.of_this_host()
    assert (found.level, found.subject) == ("info", "broker-a/1")
    assert "has no HTTP listener" in found.text
    assert found.advice == "systemctl status broker-trio-broker@broker-a-1"


def test_config_without_an_http_port_uses_the_default(config_directory: Path) -> None:
    """A nameserver's default differs from a broker's."""
    config_directory.mkdir()
    for name in ("broker-a-1.toml", "nameserver.toml"):
        (config_directory / name).write_text(
            "[http]\nseries_max = 9" if name.startswith("b") else ""
        )
    addresses = [local_servers.endpoint_of(path) for path in sorted(config_directory.iterdir())]
    assert addresses == [("127.0.0.1:10913", "", None), ("127.0.0.1:9878", "", None)]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("[http", "invalid TOML"),
        ("http = 3", "not a section"),
        ("[http]\naddress = 3", "not host:port"),
        (None, "Is a directory"),
    ],
)
def test_unreadable_config_file_is_reported(
    config_directory: Path, text: str | None, problem: str
) -> None:
    config_directory.mkdir()
    path = config_directory / "nameserver.toml"
    path.mkdir() if text is None else path.write_text(text)
    (found,) = local_servers.of_this_host()
    assert (found.level, found.subject) == ("warn", "nameserver")
    assert problem in found.text
    assert found.advice == f"broker-trio nameserver --config {path} --check"


def test_host_without_a_server_does_not_look_healthy(config_directory: Path) -> None:
    printed = " ".join(invoke("doctor", "--host").stdout.split())
    assert "warn serves this host: no server was checked" in printed
    last = json.loads(invoke("doctor", "--host", "--json").stdout)["findings"][-1]
    assert last["text"].endswith(f"found none that is configured in {config_directory}")


def test_nothing_is_reported_if_nothing_is_installed(config_directory: Path) -> None:
    assert local_servers.of_this_host() == []
    config_directory.mkdir()
    assert local_servers.of_this_host() == []


@pytest.mark.parametrize("body", [b"", b"[]", b"<html>", b'{"reasons": 3}'])
def test_foreign_http_response_is_shown(body: bytes) -> None:
    assert local_servers.reasons_in(body) == repr(body)


def test_failed_lookup_is_not_blamed_on_the_server(config_directory: Path) -> None:
    put(config_directory, "broker-a-1.toml", "mq.test:10913")
    with (
        mock.patch("socket.getaddrinfo", side_effect=socket.gaierror(socket.EAI_AGAIN, "later")),
        mock.patch.object(silent_server, "read_unit", return_value={"MainPID": "71"}),
    ):
        first, *_, last = local_servers.of_this_host()
    assert (first.level, first.text) == ("fail", "cannot resolve mq.test: later")
    assert (last.level, last.text) == ("info", "it runs as process 71")


def test_clone_is_not_judged_by_its_original(config_directory: Path) -> None:
    """The server at the address responds, but the address is not this host's."""
    with (
        serve_readiness(repeat(Readiness(ready=True))) as original,
        mock.patch.object(own_address, "has_address", return_value=False),
    ):
        put(config_directory, "broker-a-2.toml", original)
        found, *causes = local_servers.of_this_host()
    assert (found.level, found.check) == ("fail", "address")
    assert f"{original}, but this host does not have that address" in found.text
    assert "serves" not in {cause.check for cause in causes}


def test_dropped_packets_are_not_taken_for_a_hang(config_directory: Path, monkeypatch) -> None:
    async def get_no_response(_self, _address):
        await trio.sleep_forever()

    monkeypatch.setattr(RealNetwork, "connect", get_no_response)
    monkeypatch.setattr(own_address, "TIMEOUT_S", 0.05)
    monkeypatch.setattr(silent_server, "read_unit", lambda _unit: {"MainPID": "71"})
    put(config_directory, "broker-a-1.toml", "127.0.0.1:1")
    findings = local_servers.of_this_host()
    assert (findings[0].level, findings[0].check) == ("fail", "firewall")
    assert "hangs" not in str(findings)
