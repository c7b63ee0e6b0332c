"""The canary runs beside the Grafana of `up`, which has the same default port."""

import socket
from collections.abc import Iterator

import pytest

from broker_trio.canary.config import CanaryConfig
from broker_trio.cli.servers import canary
from tests.ports import take_port
from tests.unit.cli.commands import invoke

NOBODY = "127.0.0.1:1"


@pytest.fixture
def port(monkeypatch: pytest.MonkeyPatch) -> int:
    """Stands for the default port, which the user of this machine may need."""
    default = take_port()

    class Config(CanaryConfig, frozen=True, kw_only=True):
        listen: str = f"127.0.0.1:{default}"

    monkeypatch.setattr(canary, "CanaryConfig", Config)
    return default


@pytest.fixture
def listened(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The addresses with which the command would have run the canary."""
    addresses: list[str] = []
    monkeypatch.setattr(canary, "run", lambda *_, listen, **__: addresses.append(listen))
    monkeypatch.setattr(canary, "log_to_stderr", lambda **_: None)
    return addresses


@pytest.fixture
def grafana(port: int) -> Iterator[str]:
    with socket.create_server(("127.0.0.1", port)):
        yield f"127.0.0.1:{port}"


def test_canary_keeps_its_default_port_while_that_is_free(port, listened) -> None:
    assert invoke("canary", "-n", NOBODY).stderr == ""
    assert listened == [f"127.0.0.1:{port}"]


def test_canary_takes_the_next_port_and_says_so(port, grafana, listened) -> None:
    warning = invoke("canary", "-n", NOBODY).stderr
    assert listened == [f"127.0.0.1:{port + 1}"]
    assert f"has port {port}, so the metrics are at http://{listened[0]}/metrics" in warning


def test_address_that_the_user_chose_never_moves(grafana, listened, tmp_path, monkeypatch) -> None:
    (tmp_path / "canary.toml").touch()
    invoke("canary", "--config", str(tmp_path / "canary.toml"))
    invoke("canary", "-n", NOBODY, "--listen", grafana)
    monkeypatch.setenv("BROKER_TRIO__LISTEN", grafana)
    invoke("canary", "-n", NOBODY)
    assert listened == [grafana] * 3
