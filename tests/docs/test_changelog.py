"""docs/changelog.md: the current version first, its upgrade before all else, one line a change."""

import re
from pathlib import Path

from broker_trio import __version__

PAGE = (Path(__file__).parents[2] / "docs/changelog.md").read_text()
LINE_MAX = 120


def test_each_version_begins_with_its_upgrade():
    """An operator reads first what to do, and whether a rollback is possible."""
    versions = re.findall(r"^## (\S+)\n\n\*\*(\w+)\*\*\n\n- (.*)", PAGE, re.MULTILINE)
    assert len(versions) == PAGE.count("\n## ") - 1, "only the last section has no upgrade"
    assert versions[0][0] == __version__
    assert [each for each in versions if each[1] != "Upgrade" or "store" not in each[2]] == []


def test_each_change_is_one_short_line():
    """Reasons and details are in the commits and on the pages."""
    assert [line for line in PAGE.splitlines() if len(line) > LINE_MAX] == []
