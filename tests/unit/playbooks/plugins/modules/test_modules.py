"""Modules as functions: with a command line that is played, and a unit's files in a directory."""

import hashlib
import json
from pathlib import Path
from typing import Any

import pytest

from tests.unit.playbooks.modules import Played, run
from tests.unit.playbooks.playbooks import Ended, plugin
from tests.unit.playbooks.plugins.modules.broker_list import BROKERS

TOPIC = {
    "name": "orders", "queues": 4, "write_queues": None, "perm": "rw",
    "even_with_messages": False, "coming": [],
}  # fmt: skip
ROUTE = '{"brokers": [{"name": "a", "read_queues": %d, "write_queues": 4, "perm": "rw"}]}'


def topic_at(read_queues: int) -> dict[str, tuple[int, str, str]]:
    return {
        "topic list": (0, '{"topics": ["orders"]}', ""),
        "topic route orders": (0, ROUTE % read_queues, ""),
        "cluster list": (0, BROKERS, ""),
    }


def test_a_topic_is_made_where_it_is_missing_only() -> None:
    """One broker has it as wanted, the other gets it; nobody else is asked to change."""
    played = Played(topic_at(4), **TOPIC, state="present")
    assert run("rmq_topic", played)["changed"]
    assert played.asked[3:] == ["topic create orders --queues 4 --perm rw --broker b"]


@pytest.mark.parametrize(("minutes", "is_changed"), [(720, False), (-1, True)])
def test_parent_gets_its_declared_expiration_on_every_broker(
    minutes: int, is_changed: bool
) -> None:
    parents = [{"topic": "orders", "broker": "a", "expiration_minutes": minutes}]
    responses = {**topic_at(4), "topic lite": (0, json.dumps({"parents": parents}), "")}
    played = Played(responses, **TOPIC, state="present", lite=True, lite_expiration_minutes=720)
    run("rmq_topic", played)
    lite = "--lite --lite-expiration 720m"
    change = f"topic create orders {lite} --broker a --yes --max-unread 0"
    assert is_changed == (change in played.asked)
    assert played.asked[-1] == f"topic create orders --queues 4 --perm rw {lite} --broker b"


def test_check_mode_asks_and_changes_nothing() -> None:
    """It says that it would change, and shows what, with the command line's own count."""
    dry_run = "topic change orders --queues 4 --perm rw --dry-run"
    plan = {"topic": "orders", "brokers": [], "done": False}
    played = Played(
        {**topic_at(8), dry_run: (0, json.dumps(plan), "")},
        **TOPIC,
        state="present",
        check_mode=True,
    )
    result = run("rmq_topic", played)
    assert (result["changed"], result["plan"]) == (True, plan)
    assert result["diff"]["before"]["a"]["read_queues"] == 8
    assert played.asked == ["topic list", "topic route orders", "cluster list", dry_run]


@pytest.mark.parametrize("check", [False, True])
@pytest.mark.parametrize(
    ("params", "words"),
    [
        ({"state": "present"}, "topic change orders --queues 4 --perm rw"),
        (
            {"state": "present", "queues": 8, "write_queues": 2},
            "topic change orders --read-queues 8 --write-queues 2 --perm rw",
        ),
        ({"state": "absent"}, "topic delete orders"),
    ],
)
def test_change_that_strands_messages_fails_with_their_number(
    params: dict[str, Any], words: str, check: bool
) -> None:
    """The exit code and the count are passed on, also in check mode."""
    loss = {"topic": "orders", "loss": {"messages": 7}, "done": False}
    words += " --dry-run" * check
    responses = {**topic_at(16), words: (3, json.dumps(loss), "error: 7 messages in 6 queues …")}
    played = Played(responses, **{**TOPIC, **params}, check_mode=check)
    result = run("rmq_topic", played)
    assert (result["failed"], result["rc"], result["answer"]) == (True, 3, loss)
    assert "refused by a safety check, nothing was done: error: 7 messages" in result["msg"]
    assert played.asked[-1] == words


def test_the_inventory_can_say_yes_to_a_loss() -> None:
    """`even_with_messages` is the command's --yes, of fewer queues as of a deletion."""
    for state, words in (
        ("present", "topic change orders --queues 4 --perm rw --yes"),
        ("absent", "topic delete orders --yes"),
    ):
        params = {**TOPIC, "even_with_messages": True, "state": state}
        played = Played(topic_at(8), **params)
        assert run("rmq_topic", played)["changed"]
        assert words in played.asked


def test_brokers_that_the_run_adds_count_in_check_mode_only() -> None:
    """They are not there yet; a run asks those that are."""
    for check in (True, False):
        responses = topic_at(4)
        responses["cluster list"] = (0, '{"brokers": [{"broker": "a", "role": "master"}]}', "")
        played = Played(responses, **{**TOPIC, "coming": ["b"]}, state="present", check_mode=check)
        assert run("rmq_topic", played)["changed"] is check
        assert len(played.asked) == 3


def test_a_topic_as_wanted_is_unchanged() -> None:
    """The second run says so."""
    responses = topic_at(4)
    responses["cluster list"] = (0, '{"brokers": [{"broker": "a", "role": "master"}]}', "")
    assert not run("rmq_topic", Played(responses, **TOPIC, state="present"))["changed"]


def test_a_failed_command_ends_in_its_own_words() -> None:
    """What the program printed, and what its exit code means."""
    responses = {"topic list": (4, "", "error: no nameserver answered\n next: doctor")}
    result = run("rmq_topic", Played(responses, **TOPIC, state="present"))
    assert result["failed"]
    assert result["rc"] == 4
    assert (
        "no server was reachable, nothing was done: error: no nameserver answered" in result["msg"]
    )


PAIR = {
    "replicas": ["broker-a/1", "broker-a/2"], "one_copy": False, "accept_loss": False,
    "fenced_host": "", "reason": "", "addresses": [], "timeout": 5, "wait": 30,
}  # fmt: skip


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"verb": "switchover"}, "switchover broker-a/1 broker-a/2 --timeout 5 --wait 30"),
        (
            {"verb": "promote", "replicas": ["broker-a/2"], "one_copy": True, "addresses": ["h:1"]},
            "promote broker-a/2 --one-copy --replica h:1 --timeout 5 --wait 30",
        ),
        (
            {"verb": "adopt", "replicas": [], "reason": "first"},
            "pair adopt --reason first --timeout 5 --wait 30",
        ),
    ],
)
def test_pair_module_runs_the_command_line(changes: dict[str, Any], expected: str) -> None:
    assert " ".join(plugin("modules/rmq_pair.py").words_of({**PAIR, **changes})) == expected


def test_pair_module_check_mode_is_a_dry_run() -> None:
    words = "switchover broker-a/1 broker-a/2 --timeout 5 --wait 30"
    response = (0, '{"verdict": "planned", "plan": {"loss": "nothing"}}', "")
    played = Played({f"{words} --dry-run": response}, **PAIR, verb="switchover", check_mode=True)
    assert run("rmq_pair", played)["plan"] == {"loss": "nothing"}
    assert played.asked == [f"{words} --dry-run"]


def test_unit_stamp_is_compared_with_the_files_on_disk(tmp_path: Path) -> None:
    """Release and hashes of its files; an edit shows, and an edit that was undone does not."""
    service = plugin("modules/rmq_service.py")
    config, stamp = tmp_path / "broker.toml", tmp_path / "started"
    config.write_text("a = 1\n")
    digest = hashlib.sha256(b"a = 1\n").hexdigest()
    stamp.write_text(f"release /opt/broker-trio/0.1.0-x\n{digest}  {config}\n")
    assert service.wanted([str(config)], "0.1.0-x") == service.noted(str(stamp))
    config.write_text("a = 2\n")
    assert service.wanted([str(config)], "0.1.0-x") != service.noted(str(stamp))
    assert service.noted(str(tmp_path / "none")) == {}


class Syncing(Played):
    """Its programs do nothing well, but for those that `answers` names."""

    def run_command(self, command: list[str]) -> tuple[int, str, str]:
        self.asked.append(" ".join(command))
        return self.results.get(self.asked[-1], (0, "", ""))


def test_release_is_synced_before_it_is_reported_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A host that loses its power then has all of it, or installs it again."""
    release = plugin("modules/rmq_release.py")
    directory = tmp_path / "1"
    wheels = {"digest": "d", "wheels": [], "pip": "pip.whl", "python": "3.11"}
    directory.joinpath("bin").mkdir(parents=True)
    monkeypatch.setattr(release, "unpack", lambda *_: wheels)
    monkeypatch.setattr(release, "by_unpacking", lambda *_: directory.mkdir(exist_ok=True))
    sync = f"sync --file-system {directory}"
    version = {f"python -c {release.VERSION}": (0, "3.11", "")}
    options = {"root": str(tmp_path), "bundle": "b", "digest": "d", "python": "python"}
    played = Syncing({**version, sync: (1, "", "no space")}, **options)
    with pytest.raises(Ended):
        release.install(played, str(directory))
    assert played.result["msg"] == f"{sync}: no space"
    assert not (directory / ".installed").exists()
    played.results = version
    release.install(played, str(directory))
    assert played.asked[-1] == sync
    assert (directory / ".installed").read_text() == "d\n"


def test_a_unit_starts_with_files_that_are_on_the_disk() -> None:
    """Its settings and credentials, and that it is enabled."""
    played = Syncing({})
    service = plugin("modules/rmq_service.py")
    service.bring(played, "start", "x.service", service.Wait(played))
    words = [each.partition(" ")[0] + " " + each.split()[1] for each in played.asked]
    assert words.index("sync --file-system") < words.index("systemctl start")
    assert words.index("systemctl enable") < words.index("sync --file-system")


def test_a_release_is_shown_only_when_it_is_there_completely(tmp_path: Path) -> None:
    """`previous` shows what was before; twice is no change; check mode touches nothing."""
    links = plugin("module_utils/rmq_links.py")
    for release in ("1", "2"):
        (tmp_path / release).mkdir()
    (tmp_path / "1/.installed").write_text("digest\n")
    played = Syncing({})
    assert links.switch(played, str(tmp_path), "1")
    assert played.asked == [f"sync --file-system {tmp_path}"]
    assert not links.switch(played, str(tmp_path), "1")
    with pytest.raises(Ended):
        links.switch(played, str(tmp_path), "2")
    assert "2 is not installed completely" in played.result["msg"]
    (tmp_path / "2/.installed").write_text("digest\n")
    played.check_mode = True
    assert links.switch(played, str(tmp_path), "2")
    assert links.current(str(tmp_path)) == "1"
    played.check_mode = False
    assert links.switch(played, str(tmp_path), "2")
    shown = [(tmp_path / name).readlink().name for name in ("current", "previous")]
    assert shown == ["2", "1"]
