"""Apache RocketMQ 5.4.0, the release before the oracle: its client and tool, and a move from it."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from broker_trio.model.codes import RequestCode
from tests.interop import cache, raw
from tests.interop.clusters import APACHE
from tests.interop.migration import PATIENCE_S, Migration
from tests.waiting import wait_for

COUNT = 200


@pytest.fixture
def migration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Migration]:
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", APACHE["JAVA_TOOL_OPTIONS"])
    made = Migration(tmp_path, cache.apache(cache.PEERS_5_4))
    yield made
    made.close()


def run_tool(migration: Migration, *words: str) -> str:
    command = [migration.script, *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    return done.stdout


def run_load(migration: Migration, kind: str, count: int) -> dict[str, object]:
    options = [f"namesrv={migration.nameserver.address}", "topic=Orders"]
    return json.loads(run_tool(migration, "load", kind, *options, f"count={count}"))


def test_cluster_of_5_4_moves_to_ours_and_keeps_its_clients(migration: Migration) -> None:
    apache = migration.broker("apache", "apache")
    assert raw.runtime_info(apache.address)["brokerVersionDesc"] == "V5_4_0"
    ours = migration.broker("ours", "ours", follow=apache.address)
    assert run_load(migration, "produce", COUNT)["failed"] == 0
    wait_for(
        lambda: b"Orders" in raw.ask(ours.address, RequestCode.GET_ALL_TOPIC_CONFIG).body,
        "the topic at our slave",
        PATIENCE_S,
    )
    migration.wait_caught_up()
    apache.stop(kill=True)
    wait_for(lambda: not migration.status()["classic"]["answers"], "a silent master", PATIENCE_S)
    code, output = migration.command("promote", "broker-a/1", "--yes")
    assert (code, output["verdict"]) == (0, "done"), output

    assert run_load(migration, "produce", COUNT)["failed"] == 0
    assert run_load(migration, "consume", 2 * COUNT)["complete"]
    clusters = run_tool(migration, "mqadmin", "clusterList", "-n", migration.nameserver.address)
    assert ours.address in clusters
