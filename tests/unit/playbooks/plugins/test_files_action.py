"""The quick comparison before `rmq_files` passes a host only if the module would change nothing."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.unit.playbooks.playbooks import plugin
from tests.unit.playbooks.plugins.test_files import bring, directory, one

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="does not apply: hosts run Linux")


def passes(wanted: dict[str, Any]) -> bool:
    action = plugin("action/rmq_files.py")
    script = action.reading_script(wanted)
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)
    through_terminal = done.stdout.replace("\n", "\r\n")
    return done.returncode == 0 and action.shows_all(through_terminal, wanted)


@pytest.fixture
def wanted(tmp_path: Path) -> dict[str, Any]:
    for name in ("running", "other"):
        (tmp_path / name).touch()
    applied = {
        "name": "stamp", "files": [f"{tmp_path}/other"], "run": ["true"], "hashes": {},
        "holds": f"test -e {tmp_path}/running", "notes": str(tmp_path),
    }  # fmt: skip
    files = [one(tmp_path / "etc/file", "text\n"), one(tmp_path / "etc/it's; $(odd)", "größe")]
    folders = [directory(tmp_path / "etc")]
    arguments = {"user": None, "folders": folders, "files": files, "apply": [applied]}
    bring(**arguments)
    assert passes(arguments)
    return arguments


@pytest.mark.parametrize(
    "edit",
    [
        "touch -r etc/file time; echo next > etc/file; touch -r time etc/file",
        r"printf 'text\r\n' > etc/file",
        "rm etc/file",
        "chmod o+r etc/file",
        "chmod +t etc",
        "echo new > other",
        "echo {} > stamp",
        "rm stamp",
        "rm running",
    ],
)
def test_edit_by_hand_reaches_the_module(wanted: dict[str, Any], tmp_path: Path, edit: str) -> None:
    subprocess.run(["sh", "-ec", edit], cwd=tmp_path, check=True)
    assert not passes(wanted)
    assert bring(**wanted)["changed"]


@pytest.mark.parametrize("key", ["owner", "group", "content"])
def test_changed_argument_reaches_the_module(wanted: dict[str, Any], key: str) -> None:
    wanted["files"][0][key] = "another"
    assert not passes(wanted)


def test_missing_user_reaches_the_module(wanted: dict[str, Any]) -> None:
    assert not passes(wanted | {"user": {"name": "no-such-user"}})


def test_file_that_check_mode_has_not_written_reaches_the_module(wanted: dict[str, Any]) -> None:
    (applied,) = wanted["apply"]
    applied["hashes"] = dict.fromkeys(applied["files"], "0" * 64)
    assert not passes(wanted)
