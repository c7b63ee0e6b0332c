"""Release 0.10.0 works with a store that has live settings, and our commands say what it lacks."""

import json
from pathlib import Path

from broker_trio import __version__
from tests.interop.command_runs import run
from tests.releases import running
from tests.unit.cli.commands import invoke

CONFIG = ("cluster", "config", "broker-a")


def retention_of(nameserver: str) -> str:
    return json.loads(run(nameserver, *CONFIG, "--json"))["fileReservedTime"]


def test_an_older_release_follows_its_file_and_refuses_changes_by_name(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running(__version__, data) as new:
        run(new.nameserver, *CONFIG, "--set", "retention_hours=7d")
    with running("0.10.0", data) as old:
        assert retention_of(old.nameserver) == "72"
        for words, named in (
            ((*CONFIG, "--set", "retention_hours=5"), "needs broker_trio 0.11.0"),
            ((*CONFIG, "--set", "fileReservedTime=5"), "read at start only"),
            ((*CONFIG, "--reload"), "older than 0.11.0"),
            (("cluster", "free", "broker-a", "--yes"), "from broker_trio 0.11.0 on"),
        ):
            assert named in invoke(*words, "-n", old.nameserver, code=1).stderr
    with running(__version__, data) as new:
        assert retention_of(new.nameserver) == "168"
