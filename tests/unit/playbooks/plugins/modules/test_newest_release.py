"""Modules run the commands that 0.13.0 lacks with the newest release of their host."""

import sys
from pathlib import Path

import pytest

from tests.unit.playbooks.modules import Played
from tests.unit.playbooks.playbooks import Ended, plugin

rmq_cli = plugin("module_utils/rmq_cli.py")


def install(root: Path, release: str) -> Path:
    directory = root / release
    (directory / "bin").mkdir(parents=True)
    (directory / "bin/python").touch()
    (directory / ".installed").write_text("digest\n")
    return directory


def on_host(root: Path, running: str) -> Played:
    install(root, running)
    (root / "current").symlink_to(running)
    return Played({}, program=f"{root}/current/bin/broker-trio")


@pytest.mark.parametrize(
    ("running", "others", "chosen"),
    [
        ("0.13.0-aa", ["0.14.0-bb"], "0.14.0-bb"),
        ("0.14.0-aa", ["0.100.0-bb", "0.13.0-cc"], "0.100.0-bb"),
        ("0.14.0-bb", ["0.14.0-aa", "0.14.0-cc"], "0.14.0-bb"),
    ],
)
def test_newest_release_is_used_and_of_equal_ones_the_current(
    tmp_path: Path, running: str, others: list[str], chosen: str
) -> None:
    cli = rmq_cli.Cli(on_host(tmp_path, running))
    for release in others:
        install(tmp_path, release)
    assert cli.use_newest_release()
    assert cli.program == f"{tmp_path}/{chosen}/bin/broker-trio"


@pytest.mark.parametrize("lost", [".installed", "bin/python"])
def test_host_whose_only_working_release_is_old_is_told_to_upgrade(
    tmp_path: Path, lost: str
) -> None:
    module = on_host(tmp_path, "0.13.0-aa")
    (install(tmp_path, "0.14.0-bb") / lost).unlink()
    with pytest.raises(Ended):
        rmq_cli.Cli(module).require_newest_release("apply topics")
    assert "can apply topics" in module.result["msg"]
    assert module.result["msg"].endswith("broker_trio.cluster.upgrade")


def test_host_without_a_release_has_no_commands(tmp_path: Path) -> None:
    module = Played({}, program=f"{tmp_path}/missing/current/bin/broker-trio")
    assert not rmq_cli.Cli(module).use_newest_release()


def test_program_that_a_play_has_chosen_stays() -> None:
    cli = rmq_cli.Cli(Played({}))
    assert (cli.use_newest_release(), cli.program) == (True, sys.executable)


def test_the_link_to_a_release_is_not_taken_for_another_release(tmp_path: Path) -> None:
    """The plan would not see that a host has only a release that cannot apply topics."""
    on_host(tmp_path, "0.13.0-aa")
    assert plugin("modules/rmq_host.py").installed(str(tmp_path)) == ["0.13.0-aa"]
