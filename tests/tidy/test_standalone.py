"""Tests that the repository refers to nothing that a clone lacks."""

import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
# A character in brackets keeps a pattern from matching its own text.
OUTSIDE = (
    r"\bshare[d]/|\.\./share[d]\b|/ \"share[d]\"",  # a directory beside the checkout
    r"\bspe[c]/|\b(house|faults|design)\.m[d]\b",  # documents that were never in the repository
    r"BROKER_TRIO_(PEERS|SOURCES)",  # variables that named other projects' directories
)


@pytest.mark.medium
@pytest.mark.parametrize("pattern", OUTSIDE, ids=["directory", "documents", "variables"])
def test_no_file_refers_to_what_a_clone_lacks(pattern):
    listed = subprocess.run(
        ["git", "ls-files", "-zco", "--exclude-standard"],
        cwd=ROOT, capture_output=True, text=True, check=True,
    )  # fmt: skip
    references = []
    for name in listed.stdout.split("\0"):
        path = ROOT / name
        if path.is_file() and (found := re.search(pattern, path.read_text(errors="replace"))):
            references.append(f"{name}: {found[0]}")
    assert references == []
