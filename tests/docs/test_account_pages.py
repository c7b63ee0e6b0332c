"""The commands, the profile and the programs of the pages on accounts run as they are written."""

import re
import shlex
from pathlib import Path

import pytest

from tests.unit.cli.secured import secured

DOCS = Path(__file__).parents[2] / "docs"
ACCOUNTS = "operating/accounts.md"


def blocks(page, language, nameserver):
    text = (DOCS / page).read_text().replace("localhost:9876", nameserver)
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


@pytest.mark.medium
def test_examples_send_with_the_account_that_the_commands_created(tmp_path, monkeypatch):
    """Each command ends as the page says."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with secured(tmp_path / "broker-trio") as site:
        monkeypatch.chdir(site.files.directory)
        site.run("topic", "create", "orders")
        for line in "".join(blocks(ACCOUNTS, "sh", site.nameserver)).splitlines():
            site.run(*shlex.split(line, comments=True)[1:], code=int("exits with 1" in line))
        Path("profiles.toml").touch(mode=0o600)
        Path("profiles.toml").write_text(*blocks(ACCOUNTS, "toml", site.nameserver))
        for program in blocks("client/security.md", "python", site.nameserver):
            exec(program, {})
        read = site.run("consume", "orders", "--group", "g", "--from-first", "--count", 2)
        assert sorted(read.stdout.split()) == ["o-17", "o-18"]
