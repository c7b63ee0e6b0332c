"""Modes on a host do not depend on the umask of the ssh user."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.playbooks.modules import Played, run
from tests.unit.playbooks.playbooks import PLAYBOOKS
from tests.unit.playbooks.plugins.modules.role_files import bring, directory


@pytest.fixture(autouse=True)
def _strict_umask() -> Iterator[None]:
    before = os.umask(0o027)
    yield
    os.umask(before)


def test_release_is_readable_by_the_units_user(tmp_path: Path) -> None:
    """The directories that an installation creates are open to others."""
    played = Played({}, root=str(tmp_path), release="0.13.0-ab", digest="", state="installed")
    run("rmq_release", played, install=lambda _, path: Path(path).mkdir())
    assert (tmp_path / "0.13.0-ab").stat().st_mode & 0o777 == 0o755


def test_created_parent_directories_can_be_entered(tmp_path: Path) -> None:
    """`broker_data: /srv/trio/a` creates /srv/trio as root, and the broker must pass through it."""
    bring(folders=[directory(tmp_path / "trio/a")])
    assert (tmp_path / "trio").stat().st_mode & 0o777 == 0o755


def test_every_module_that_creates_directories_sets_the_umask() -> None:
    """A new module or script cannot forget it."""
    files = [*PLAYBOOKS.glob("plugins/modules/*.py"), *PLAYBOOKS.rglob("*.sh")]
    creating = [path for path in files if re.search("mkdir|makedirs|extractall", path.read_text())]
    assert creating
    assert [path.name for path in creating if "umask" not in path.read_text()] == []
