"""The filters that the playbooks use are exactly those that the collection has."""

import re

from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, filters


def test_playbooks_use_every_filter_and_only_by_its_full_name() -> None:
    """Ansible notices a wrong name only when it evaluates that expression."""
    files = [*PLAYBOOKS.rglob("*.yml"), *PLAYBOOKS.rglob("*.j2"), *ROOT.glob("inventory/**/*.yml")]
    text = "\n".join(path.read_text() for path in files)
    names = vars(filters()).keys()
    assert set(re.findall(r"(?:\|\s*|map\(')broker_trio\.cluster\.(\w+)", text)) == names
    assert set(re.findall(r"(?:\| |map\(')(\w+)", text)) & names == set()
