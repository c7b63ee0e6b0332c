"""`lab` where there is none, or can be none: everything that is missing, and what to type next."""

import ctypes
import json
import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import Result

from broker_trio.cli.lab import command
from broker_trio.ops.lab import base_cache as base
from broker_trio.ops.lab import machines, needs, ready
from broker_trio.ops.lab.connect import find_holder
from broker_trio.ops.lab.faults import State
from broker_trio.ops.lab.plan import HostCounts, LabError, make_plan
from tests.unit.cli.commands import invoke


def lab(*words: str, **environment: str) -> Result:
    """Run `broker-trio lab` with these words."""
    return invoke("lab", *words, env=environment)


@pytest.fixture(autouse=True)
def no_labs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A user who never had a lab."""
    monkeypatch.delenv("BROKER_TRIO_LAB", raising=False)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def bare(monkeypatch: pytest.MonkeyPatch) -> None:
    """A Linux without the programs, for a user without rights."""
    monkeypatch.setattr(needs.sys, "platform", "linux")
    monkeypatch.setattr(needs.shutil, "which", lambda name, path: None)
    monkeypatch.setattr(needs.os, "geteuid", lambda: 1000)


@pytest.mark.usefixtures("bare")
def test_missing_requirements_are_listed_with_their_packages() -> None:
    with pytest.raises(LabError) as refused:
        needs.check()
    for lack in ("root: this is user 1000", "systemd-nspawn (package systemd-container)", "nft "):
        assert lack in refused.value.message
    assert refused.value.advice == (
        "apt-get install --no-install-recommends debootstrap e2fsprogs iproute2 nftables "
        "openssh-client systemd systemd-container util-linux"
    )


def test_inotify_limit_is_reported_before_a_host_fails_to_boot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What others have taken of 128 inotify instances counts; nine are enough for a host."""
    limit = tmp_path / "max_user_instances"
    limit.write_text("128\n")
    monkeypatch.setattr(needs, "INOTIFY_LIMIT", limit)
    monkeypatch.setattr(needs, "inotify_free", lambda: 126)
    monkeypatch.setattr(needs, "missing_packages", list)
    assert not [lack for lack in needs.missing(14) if "inotify" in lack]
    (lack,) = (lack for lack in needs.missing(15) if "inotify" in lack)
    assert "room for 15 hosts' inotify instances: they take 135, 126 of 128 are free" in lack
    assert needs.advice(15) == "sysctl -w fs.inotify.max_user_instances=1024"
    limit.write_text("1024\n")
    assert needs.advice(15) == "sysctl -w fs.inotify.max_user_instances=1033"


@pytest.mark.skipif(sys.platform != "linux", reason="does not apply: a lab is on Linux")
def test_inotify_instances_of_a_process_are_counted() -> None:
    """Of a process that is gone, none."""
    here = Path("/proc/self")
    before = needs.inotify_of(here)
    made = ctypes.CDLL(None, use_errno=True).inotify_init1(0)
    assert made >= 0
    try:
        assert needs.inotify_of(here) == before + 1
    finally:
        os.close(made)
    assert needs.inotify_of(Path("/proc/0")) == 0


def test_the_base_is_made_once_and_never_half(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A build that fails says what debootstrap printed; the next one begins anew; then it
    is kept.
    """
    made: list[str] = []
    script = f"test -e {tmp_path}/broken && echo no mirror && exit 7; mkdir $0 && touch $0/tree"
    monkeypatch.setattr(
        base, "debootstrap_command", lambda target, *_: ["sh", "-c", script, target]
    )
    monkeypatch.setattr(base, "strip", lambda tree: made.append(tree.name))
    monkeypatch.setattr(base, "add_sudo_user", lambda tree: made.append(tree.name))
    (tmp_path / "broken").touch()
    with pytest.raises(LabError, match=r"debootstrap exited with 7:\nno mirror"):
        base.ensure_base("", lambda _: None)
    assert not base.base_directory().exists()
    (tmp_path / "broken").unlink()
    half = base.cache_directory() / "building"
    half.mkdir()
    (half / "old").touch()
    output: list[str] = []
    for _ in range(2):
        tree = base.ensure_base("", output.append)
        assert [each.name for each in tree.iterdir()] == ["tree"]
    assert (len(output), made, half.exists()) == (1, ["building", "building"], False)


@pytest.mark.usefixtures("bare")
def test_up_refuses_and_leaves_nothing(tmp_path: Path) -> None:
    done = lab("up", "-n", "2")
    assert done.exit_code == 1
    assert "a lab cannot run here; missing: root" in done.output
    assert list(tmp_path.iterdir()) == []


def test_mount_of_a_missing_path_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(needs, "missing", lambda _: [])
    done = lab("up", "-n", "1", "--mount", "/no/such/folder:/srv")
    assert done.exit_code == 1
    assert "/no/such/folder is not on this machine" in done.output
    assert list(tmp_path.iterdir()) == []


def test_a_host_that_is_not_seen_for_a_moment_is_not_dead(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A process in the middle of an exec shows no command line; one that has ended never does."""
    monkeypatch.setattr(ready, "PAUSE_S", 0.0)
    polls, greetings = [False, True, *[False] * 9, True], [*[False] * 11, True]
    monkeypatch.setattr(ready, "greets", lambda _: greetings.pop(0))
    assert ready.wait_for_ssh(["10.86.0.11"], 600, lambda _: polls.pop(0)) == []
    monkeypatch.setattr(ready, "greets", lambda _: False)
    assert ready.wait_for_ssh(["10.86.0.11"], 600, lambda _: False) == ["10.86.0.11"]


@pytest.mark.usefixtures("bare")
def test_needs_has_json_output() -> None:
    done = lab("needs", "--json")
    reported = json.loads(done.output)
    assert (done.exit_code, "debootstrap" in reported["packages"]) == (1, True)


def test_commands_without_a_lab_name_the_next_one() -> None:
    for words in (
        ["list", "--lab", "lab"],
        ["ssh", "ns1"],
        ["cut", "ns1"],
        ["poweroff", "ns1"],
        ["heal"],
    ):
        done = lab(*words)
        assert done.exit_code == 1, done.output
        assert "no lab 'lab' is up" in done.output
        assert "next: broker-trio lab up" in done.output


def test_the_lab_that_was_asked_for_is_the_one_to_boot() -> None:
    done = lab("ssh", "--lab", "demo", "ns1")
    assert "no lab 'demo' is up\n next: broker-trio lab up --lab demo" in done.output


@pytest.fixture
def labs(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Labs with a host each, as `list` sees them; `dead` ones have a directory and nothing else."""

    def make(*up: str, dead: tuple[str, ...] = ()) -> None:
        for name in (*up, *dead):
            (machines.labs_directory() / name).mkdir(parents=True, exist_ok=True)
        monkeypatch.setattr(machines, "find_holder", lambda directory: int(directory.name in up))
        host = make_plan("lab", HostCounts(nameservers=1)).hosts[0]
        state = State(host, "on", 3 << 20, ["stalled"])
        monkeypatch.setattr(command.Faults, "states", lambda _: [state])

    return make


def rows(*words: str, **environment: str) -> list[list[str]]:
    done = lab("list", *words, **environment)
    assert done.exit_code == 0, done.output
    return [line.split() for line in done.stdout.splitlines()]


def test_the_list_without_a_name_shows_every_lab(labs: Callable[..., None]) -> None:
    """One is named where it is not the default; how to mean another one is said."""
    labs("lab")
    assert [row[0] for row in rows()] == ["HOST", "ns1"]
    labs("demo", "lab")
    heading, demo, default, hint = rows()
    assert (heading[0], demo[:2], default[:2]) == ("LAB", ["demo", "ns1"], ["lab", "ns1"])
    assert " ".join(hint).endswith("mean lab; for another one: export BROKER_TRIO_LAB=NAME")


def test_the_list_names_a_lab_that_later_commands_do_not_mean(
    labs: Callable[..., None],
) -> None:
    """The default is not up: they would all fail."""
    labs("demo")
    _, row, hint = rows()
    assert row[:2] == ["demo", "ns1"]
    assert " ".join(hint).endswith("lab, which is not up: export BROKER_TRIO_LAB=demo")
    done = lab("ssh", "ns1")
    assert "no lab 'lab' is up; up: demo\n next: broker-trio lab list, or --lab" in done.output


def test_the_list_of_one_lab_is_that_of_its_name(labs: Callable[..., None]) -> None:
    """By the option or by the variable, with no word of the others."""
    labs("demo", "lab")
    assert [row[0] for row in rows("--lab", "demo")] == ["LAB", "demo"]
    assert [row[0] for row in rows(BROKER_TRIO_LAB="demo")] == ["LAB", "demo"]
    assert [row[0] for row in rows("--lab", "lab")] == ["HOST", "ns1"]


def test_json_lists_each_host_with_its_lab(labs: Callable[..., None]) -> None:
    labs("demo", "lab", dead=("half",))
    done = lab("list", "--json")
    reported = json.loads(done.stdout)
    assert [(row["lab"], row["name"], row["power"]) for row in reported] == [
        ("demo", "ns1", "on"),
        ("lab", "ns1", "on"),
    ]
    assert "half is not up: an `up` left it behind" in done.stderr
    assert "next: broker-trio lab down --lab half" in done.stderr


def test_missing_lab_is_reported(labs: Callable[..., None]) -> None:
    """So are the leftovers of a killed `up`."""
    for dead in ((), ("half",)):
        labs(dead=dead)
        done = lab("list")
        assert done.exit_code == 1
        assert "error: no lab is up\n next: broker-trio lab up" in done.stderr
        assert ("half is not up" in done.stderr) is bool(dead)


@pytest.mark.parametrize(
    ("words", "variable", "line"),
    [
        ([], "", ""),
        (["--lab", "demo"], "", "export BROKER_TRIO_LAB=demo"),
        (["--lab", "demo"], "demo", ""),
        ([], "demo", ""),
        (["--lab", "lab"], "demo", "export BROKER_TRIO_LAB=lab"),
    ],
)
def test_up_prints_how_to_select_this_lab(
    words: list[str],
    variable: str,
    line: str,
    labs: Callable[..., None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It does so only if later commands would use another one."""
    labs("demo", "lab")
    monkeypatch.setattr(command.Lab, "up", lambda *_, **__: None)
    done = lab("up", "-n", "1", *words, BROKER_TRIO_LAB=variable)
    assert done.exit_code == 0, done.output
    *_, last = done.stdout.splitlines()
    assert last == (line or " next: broker-trio lab ssh ns1")
    option = f"--lab {words[1]} " if line else ""
    assert f" next: broker-trio lab ssh {option}ns1\n" in done.stdout


def test_an_inventory_without_a_lab_is_empty() -> None:
    done = lab("list", "--inventory")
    reported = json.loads(done.output)
    assert (reported["brokers"], reported["_meta"]) == ({"hosts": []}, {"hostvars": {}})


def test_words_that_do_not_go_together_are_wrong_usage() -> None:
    assert "cannot be combined with --pairs" in lab("up", "-n2", "--pairs=1").output
    assert lab("up", "--volume", "data").exit_code == 1


def test_a_directory_without_a_lab_has_no_holder(tmp_path: Path) -> None:
    assert find_holder(tmp_path) == 0
