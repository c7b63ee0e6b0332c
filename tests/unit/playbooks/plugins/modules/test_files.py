"""The module that writes a role's files, on a directory."""

import shlex
import struct
from pathlib import Path

from tests.unit.playbooks.playbooks import plugin
from tests.unit.playbooks.plugins.modules.role_files import GROUP, USER, bring, directory


def one(path: Path, content: str, **more: str) -> dict[str, str]:
    owner = {"owner": USER, "group": GROUP, "mode": "0640", "validate": ""}
    return {"path": str(path), "content": content, **owner, **more}


def test_missing_files_are_created_idempotently(tmp_path: Path) -> None:
    wanted = {"folders": [directory(tmp_path / "a")], "files": [one(tmp_path / "a/b", "text\n")]}
    first = bring(**wanted)
    assert first["paths"] == [f"{tmp_path}/a/", f"{tmp_path}/a/b"]
    assert (tmp_path / "a/b").read_text() == "text\n"
    assert (tmp_path / "a/b").stat().st_mode & 0o777 == 0o640
    assert not bring(**wanted)["changed"]


def test_check_mode_tells_each_difference_and_writes_nothing(tmp_path: Path) -> None:
    """Content and mode are compared apart; a user that is not there yet is no error."""
    (tmp_path / "b").write_text("old\n")
    (tmp_path / "c").write_text("same\n")
    wanted = [
        one(tmp_path / "b", "new\n", owner="nobody-yet"),
        one(tmp_path / "c", "same\n"),
    ]
    reported = bring(check_mode=True, files=wanted)
    (content, mode) = reported["diff"]
    assert (content["before"], content["after"]) == ("old\n", "new\n")
    assert mode["after"] == f"{USER}:{GROUP} 0640\n"
    assert (tmp_path / "b").read_text() == "old\n"


def test_invalid_file_does_not_replace_the_old_one(tmp_path: Path) -> None:
    """`validate` sees the new file; nothing unfinished is left."""
    (tmp_path / "b").write_text("old\n")
    refused = bring(files=[one(tmp_path / "b", "new\n", validate="grep -q old %s")])
    assert refused["failed"]
    assert "grep -q old" in refused["msg"]
    assert [(p.name, p.read_text()) for p in tmp_path.iterdir()] == [("b", "old\n")]


def test_file_is_validated_under_its_name_and_leftovers_are_removed(
    tmp_path: Path,
) -> None:
    """Units are known by their suffix; the directory of the new file is gone afterwards."""
    left = tmp_path / ".x.service.new"
    left.mkdir()
    (left / "x.service").write_text("half")
    wanted = one(
        tmp_path / "x.service", "new\n", validate="sh -c 'basename %s | grep -qx x.service'"
    )
    assert not bring(files=[wanted]).get("failed")
    assert [(p.name, p.read_text()) for p in tmp_path.iterdir()] == [("x.service", "new\n")]


def test_interrupted_apply_is_repeated(tmp_path: Path) -> None:
    """A command runs until it has run with the files as they are, and when its effect is gone."""
    effect = tmp_path / "effect"
    apply = {
        "name": "it", "files": [str(tmp_path / "b")], "notes": str(tmp_path / "notes"),
        "run": [f"touch {shlex.quote(str(effect))}"], "holds": f"test -e {effect}", "hashes": {},
    }  # fmt: skip
    bring(files=[one(tmp_path / "b", "new\n")])  # and killed here
    second = bring(files=[one(tmp_path / "b", "new\n")], apply=[apply])
    assert (second["paths"], second["applied"]) == ([], ["it"])
    assert not bring(apply=[apply])["changed"]
    effect.unlink()
    assert bring(check_mode=True, apply=[apply])["applied"] == ["it"]
    assert not effect.exists()
    assert bring(apply=[apply])["applied"] == ["it"]
    assert effect.exists()
    coming = {**apply, "hashes": {str(tmp_path / "b"): "of what a run would write"}}
    assert bring(check_mode=True, apply=[coming])["applied"] == ["it"]


def test_messages_of_a_saved_tail_are_counted(tmp_path: Path) -> None:
    """Padding and what was torn off at the end are no messages."""
    tails = plugin("modules/rmq_tails.py")
    record = struct.pack(">iI", 20, 0xDAA320A7) + bytes(12)
    blank = struct.pack(">iI", 16, 0xCBD43194) + bytes(8)
    (tmp_path / "0-9.log").write_bytes(record * 3 + blank + record + b"\0\0")
    assert tails.count(str(tmp_path / "0-9.log")) == 4
    (tmp_path / "zeros").write_bytes(bytes(64))
    assert tails.count(str(tmp_path / "zeros")) == 0
