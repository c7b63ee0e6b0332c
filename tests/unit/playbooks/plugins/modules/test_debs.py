"""Packages from a directory or from the host's sources, with programs that respond from a table."""

import importlib
import types
from pathlib import Path
from typing import Any

import pytest

from tests.unit.playbooks.modules import run
from tests.unit.playbooks.playbooks import FakeModule


class Host(FakeModule):
    """An AnsibleModule on a host with these packages; what apt-get was asked is in `asked`."""

    def __init__(self, have: dict[str, str], **params: Any) -> None:
        common = {"packages": ["prometheus"], "folder": "", "install": True, "lock_timeout": 60}
        self.params = {**common, **params}
        self.have, self.asked, self.check_mode = dict(have), list[list[str]](), False
        self.locked = 0  # how often somebody else has apt's lock

    def run_command(self, command: list[str], **_: Any) -> tuple[int, str, str]:
        match command:
            case ["dpkg-query", "-W", _, *names]:
                rows = [f"{n} {self.have[n]} installed\n" for n in names if n in self.have]
                return 0, "".join(rows), ""
            case ["dpkg-deb", "-W", _, path]:
                return 0, Path(path).read_text(), ""
            case ["dpkg", "--compare-versions", have, "lt-nl", version]:
                return int(not have < version), "", ""
            case ["apt-get", *_] if self.locked:
                self.locked -= 1
                return 100, "", "E: Could not get lock /var/lib/apt/lists/lock. It is held by …"
            case ["apt-get", *_]:
                self.asked.append(command)
                self.have |= {one: "2" for one in self.params["packages"] if "install" in command}
                return 0, "", ""
        raise AssertionError(command)


@pytest.fixture
def directory(tmp_path: Path) -> str:
    """prometheus 2 and a library that it needs."""
    (tmp_path / "a.deb").write_text("prometheus 2")
    (tmp_path / "b.deb").write_text("libjs 1")
    return str(tmp_path)


def test_missing_packages_come_from_the_hosts_sources() -> None:
    """The lists are read first; only what is missing is named."""
    host = Host({"node": "1"}, packages=["node", "prometheus"])
    assert run("rmq_debs", host)["changed"] is True
    assert [command[1] for command in host.asked] == ["update", "install"]
    assert host.asked[1][-1] == "prometheus"
    assert "node" not in host.asked[1]


def test_installed_packages_are_left_alone() -> None:
    """No source is contacted, so a host without a network works."""
    host = Host({"prometheus": "1"})
    assert run("rmq_debs", host)["changed"] is False
    assert host.asked == []


def test_check_mode_tells_and_installs_nothing() -> None:
    """Also where the directory has not been copied yet."""
    host = Host({}, folder="/nowhere")
    host.check_mode = True
    reported = run("rmq_debs", host)
    assert (reported["changed"], reported["wanted"], reported["versions"]) == (
        True,
        ["prometheus"],
        {},
    )
    assert reported["diff"]["after"] == {"prometheus": "to be installed"}
    assert host.asked == []


def test_directory_provides_missing_and_newer_packages(directory: str) -> None:
    """It provides their dependencies too; a second run changes nothing."""
    host = Host({"prometheus": "1", "libjs": "1"}, folder=directory)
    assert run("rmq_debs", host)["wanted"] == ["prometheus"]
    (command,) = host.asked
    assert command[-1] == f"{directory}/a.deb"
    assert "Dir::Etc::SourceList=/dev/null" in command
    assert run("rmq_debs", host)["changed"] is False
    fresh = Host({}, folder=directory)
    assert run("rmq_debs", fresh)["wanted"] == ["libjs", "prometheus"]


def test_nothing_is_downgraded(directory: str) -> None:
    """What the host has may be newer than the directory."""
    host = Host({"prometheus": "3", "libjs": "1"}, folder=directory)
    assert run("rmq_debs", host)["changed"] is False


def test_a_directory_without_the_package_is_refused(directory: str) -> None:
    """The text names directory and package."""
    reported = run("rmq_debs", Host({}, folder=directory, packages=["grafana"]))
    assert reported["failed"] is True
    assert "has no package grafana" in reported["msg"]


def test_apts_lock_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """unattended-upgrades has it for minutes; who never gives it back is named in the end."""
    clock = [0.0]
    library = types.SimpleNamespace(
        monotonic=lambda: clock[0], sleep=lambda s: clock.append(clock.pop() + s)
    )
    monkeypatch.setattr(
        importlib.import_module("playbooks.plugins.module_utils.rmq_packages"), "time", library
    )
    host = Host({})
    host.locked = 3
    assert run("rmq_debs", host)["changed"] is True
    assert (clock, host.have) == ([15.0], {"prometheus": "2"})
    host = Host({})
    host.locked = 1000
    reported = run("rmq_debs", host)
    assert (reported["failed"], clock) == (True, [75.0])
    assert "It is held by" in reported["msg"]
