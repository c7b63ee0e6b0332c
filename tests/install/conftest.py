from pathlib import Path

import pytest

from tests.install.environments import ROOT, run


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """The files that git has: what lies about in a checkout is not published."""
    run("git", "clone", "-q", ROOT, tmp_path / "source", cwd=tmp_path)
    return tmp_path / "source"
