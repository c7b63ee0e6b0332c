"""The module that gives running servers a list of nameservers, against their real processes."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from playbooks.plugins.module_utils import rmq_secured, rmq_servers
from tests.ports import take_port
from tests.unit.playbooks.modules import Played, run
from tests.waiting import wait_for

pytestmark = pytest.mark.slow

START_S = 60


class WithUnits(Played):
    """A module on a host whose units all have this state."""

    def __init__(self, state: str, **params: Any) -> None:
        super().__init__({}, **params)
        self.state = state

    def run_command(self, command: list[str], data: str | None = None) -> tuple[int, str, str]:
        assert command[:2] == ["systemctl", "is-active"]
        return 0 if self.state == "active" else 3, f"{self.state}\n", ""


@pytest.fixture(autouse=True)
def own_etc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (rmq_servers, rmq_secured):
        monkeypatch.setattr(module, "ETC", str(tmp_path))


def take_address() -> str:
    return f"127.0.0.1:{take_port()}"


def write_settings(directory: Path, kind: str, nameservers: list[str]) -> Path:
    path = directory / ("nameserver.toml" if kind == "nameserver" else "broker-a-1.toml")
    own = "[witness]\nothers = []" if kind == "nameserver" else "nameservers = []"
    text = f'listen = "{take_address()}"\ndata = "{directory}/data"\n{own}\n'
    text += f'[http]\naddress = "{take_address()}"\n'
    path.write_text(rmq_servers.with_nameservers(text, kind, nameservers))
    path.chmod(0o640)
    return path


def read_settings(path: Path) -> dict[str, Any]:
    return rmq_secured.tables_in(path.read_text())


def read_report(kind: str, path: Path) -> dict[str, Any]:
    """Empty until the server responds."""
    with suppress(OSError):
        return rmq_servers.read_report(kind, read_settings(path))
    return {}


@contextmanager
def running(kind: str, path: Path) -> Iterator[None]:
    command = [sys.executable, "-m", "broker_trio", kind, "--config", str(path)]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            wait_for(lambda: read_report(kind, path), "a report on /configz", START_S)
            yield
        finally:
            process.kill()


@pytest.mark.parametrize("kind", ["nameserver", "broker"])
def test_the_list_is_in_force_when_the_module_returns(kind: str, tmp_path: Path) -> None:
    others = [take_address(), take_address()]
    path = write_settings(tmp_path, kind, others[:1])
    own = [read_settings(path)["listen"]] if kind == "nameserver" else []
    params = {"kinds": [kind], "nameservers": [*own, *others]}
    before = path.read_text()
    with running(kind, path):
        assert run("rmq_lists", WithUnits("active", **params, check_mode=True))["changed"]
        assert not run("rmq_lists", WithUnits("active", **params | {"kinds": ["proxy"]}))["changed"]
        assert path.read_text() == before
        result = run("rmq_lists", WithUnits("active", **params))
        assert (result["changed"], result.get("failed")) == (True, None)
        assert read_report(kind, path)["nameservers"] == others
        assert path.stat().st_mode & 0o777 == 0o640
        assert not run("rmq_lists", WithUnits("active", **params))["changed"]

        path.write_text(f"misspelt = 1\n{path.read_text()}")
        wait_for(lambda: read_report(kind, path)["waiting"], "a report on /configz", START_S)
        failure = run("rmq_lists", WithUnits("active", kinds=[kind], patience=0))
        assert "the file has a mistake" in failure["msg"]


def test_a_server_whose_file_lacks_the_list_does_not_pass(tmp_path: Path) -> None:
    path = write_settings(tmp_path, "nameserver", [])
    path.write_text(path.read_text().replace("others = []", ""))
    with running("nameserver", path):
        params = {"kinds": ["nameserver"], "nameservers": [take_address()], "patience": 0}
        assert (
            "nameserver has the nameservers"
            in run("rmq_lists", WithUnits("active", **params))["msg"]
        )


@pytest.mark.parametrize("state", ["inactive", "failed", "activating", "active"])
def test_only_a_stopped_server_need_not_report_its_list(state: str, tmp_path: Path) -> None:
    path = write_settings(tmp_path, "broker", [])
    nameservers = [take_address()]
    result = run(
        "rmq_lists", WithUnits(state, kinds=["broker"], nameservers=nameservers, patience=0)
    )
    assert (result["changed"], read_settings(path)["nameservers"]) == (True, nameservers)
    assert ("does not report its lists" in result.get("msg", "")) == state.startswith("activ")


def test_a_live_setting_that_only_the_file_has_is_a_pending_reload(tmp_path: Path) -> None:
    """The plan would otherwise skip the task that reloads it."""
    path = write_settings(tmp_path, "broker", [take_address()])
    with running("broker", path):
        wait_for(
            lambda: read_report("broker", path)["pending_reload"] == [],
            "a report on /configz",
            START_S,
        )
        path.write_text(f"{path.read_text()}[store]\nretention_hours = 5\n")
        wait_for(
            lambda: read_report("broker", path)["pending_reload"], "a report on /configz", START_S
        )
        report = read_report("broker", path)
    assert (report["pending_reload"], report["pending_restart"]) == (["store.retention_hours"], [])
