"""Tests that the check of released names finds what a commit has removed."""

import json

import pytest
import surface


def check(tmp_path, capsys, released):
    """The exit code and the lines of a check against these released names."""
    file = tmp_path / "surface.json"
    file.write_text(json.dumps(released))
    code = surface.main(["check", str(file)])
    return code, capsys.readouterr().out.splitlines()


@pytest.mark.medium
@pytest.mark.parametrize(
    ("released", "expected"),
    [
        ({"commands": {"topic paint": []}}, "commands.topic paint: gone"),
        ({"commands": {"up": ["--json", "--old"]}}, "commands.up: --old is gone"),
        ({"python": {"Client.shout": []}}, "python.Client.shout: gone"),
        ({"python": {"connect": ["old"]}}, "python.connect: old is gone"),
        ({"settings": {"broker.old": 1}}, "settings.broker.old: gone"),
        (
            {"settings": {"broker.accept_damage": True}},
            "settings.broker.accept_damage: default was True, is False",
        ),
        ({"metrics": ["brokertrio_old"]}, "metrics: brokertrio_old is gone"),
        ({"inventory": ["old"]}, "inventory: old is gone"),
        ({"playbooks": ["playbooks/old.yml"]}, "playbooks: playbooks/old.yml is gone"),
    ],
)
def test_check_fails_when_a_released_name_is_gone(tmp_path, capsys, released, expected):
    assert check(tmp_path, capsys, released) == (1, [expected])


def test_check_passes_with_new_names(tmp_path, capsys):
    released = {"commands": {"up": ["--json"]}}
    assert check(tmp_path, capsys, released) == (0, ["nothing that was released is missing"])


def test_only_a_limit_may_get_a_higher_default():
    released = {"raised_max": 5, "lowered_max": 5, "unlimited_max": 0, "wait_s": 5}
    current = {"raised_max": 6, "lowered_max": 4, "unlimited_max": 6, "wait_s": 6}
    names = [line.split(":")[0] for line in surface.find_breaks(released, current)]
    assert names == ["lowered_max", "unlimited_max", "wait_s"]


def test_record_keeps_the_names_of_earlier_releases(tmp_path, capsys):
    """Otherwise a release would hide the break that it made."""
    file = tmp_path / "surface.json"
    file.write_text(json.dumps({"commands": {"up": ["--old"]}}))
    assert surface.main(["record", str(file)]) == 0
    recorded = json.loads(file.read_text())
    assert "--json" in recorded["commands"]["up"]
    assert check(tmp_path, capsys, recorded) == (1, ["commands.up: --old is gone"])
