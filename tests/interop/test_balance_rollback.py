"""Release 0.8.0 opens a store with tallies, and what it moves is not counted afterwards."""

import json
from pathlib import Path

from broker_trio import __version__
from broker_trio.client import blocking
from tests.releases import running
from tests.unit.cli.commands import invoke


def run(nameserver: str, *words: str) -> str:
    return invoke(*words, "-n", nameserver, code=0).stdout


def lag_of(nameserver: str) -> dict:
    return json.loads(run(nameserver, "group", "lag", "g", "--json"))["groups"][0]


def test_a_rollback_keeps_the_offsets_and_makes_the_skips_unknown(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running(__version__, data) as new:
        nameserver = new.nameserver
        run(nameserver, "topic", "create", "t", "--queues", "1")
        run(nameserver, "group", "create", "g")
        with blocking.connect(nameserver) as mq:
            for _ in range(5):
                mq.send("t", "x")
        run(nameserver, "offset", "reset", "g", "t", "--queue", "0", "--to-offset", "2", "--yes")
        (balance,) = lag_of(nameserver)["balances"]
        assert balance["skipped_by_cause"]["reset"] == 2
    with running("0.8.0", data) as old:
        nameserver = old.nameserver
        lag = lag_of(nameserver)
        (balance,) = lag["balances"]
        assert (lag["lag"], balance["unknown"], balance["skipped"]) == (3, 2, None)
        run(nameserver, "offset", "reset", "g", "t", "--queue", "0", "--to-offset", "4", "--yes")
    with running(__version__, data) as new:
        nameserver = new.nameserver
        (balance,) = lag_of(nameserver)["balances"]
        assert (balance["waiting"], balance["unknown"], balance["skipped"]) == (1, 4, None)
