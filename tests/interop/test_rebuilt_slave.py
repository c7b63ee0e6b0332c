"""The store of a slave that 0.9.0 rebuilt lacks offsets, which its upgrade corrects."""

import shutil
from typing import Final

import pytest

from broker_trio import __version__
from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.interop.command_runs import run_command
from tests.interop.pairs import NAME, PROBE, Pair, Probe
from tests.releases import switch_to
from tests.waiting import wait_for

QUICK_RETENTION: Final = {
    "BROKER_TRIO__STORE__COMMIT_LOG_SEGMENT_BYTES": "1048576",
    "BROKER_TRIO__STORE__MESSAGE_SIZE_MAX": "131072",
    "BROKER_TRIO__STORE__RESERVE_BYTES": "131072",
    "BROKER_TRIO__STORE__RETENTION_HOURS": "0",
    "BROKER_TRIO__STORE__RETENTION_INTERVAL_MS": "200",
    "BROKER_TRIO__STORE__DISK_USED_RATIO_DELETE": "0.001",
}


def send(server: ServerProcess, topic: str) -> int:
    """Return the message's offset in queue 0."""
    header = PROBE | {"topic": topic}
    response = raw.ask(server.address, RequestCode.SEND_MESSAGE, header, body=bytes(100_000))
    assert response.code == 0, response.remark
    return int(response.ext["queueOffset"])


def first_idle_offset(server: ServerProcess) -> int:
    response = raw.ask(server.address, RequestCode.GET_MIN_OFFSET, {"topic": "idle", "queueId": 0})
    return int(response.ext["offset"])


def restart_pair_as(version: str, pair: Pair) -> None:
    for server in (pair.b, pair.a):
        server.stop()
        switch_to(version, server)
    pair.a.start()
    pair.b.start()
    pair.wait_healthy()
    wait_for(lambda: Probe(pair.a.address).once() == "0", "two copies")


@pytest.mark.parametrize("pair", [{"settings": QUICK_RETENTION}], indirect=True, ids=["expiring"])
def test_expired_queue_goes_on_after_the_upgrade_of_a_rebuilt_slave(pair: Pair) -> None:
    restart_pair_as("0.9.0", pair)
    for topic in ["idle"] * 5 + ["busy"] * 10:
        send(pair.a, topic)
    wait_for(lambda: first_idle_offset(pair.a) == 5, "retention")
    pair.b.stop(kill=True)
    run_command(pair, "degrade", f"{NAME}/1")
    shutil.rmtree(pair.b.directory / "store")
    pair.b.start()
    pair.wait_healthy()
    assert first_idle_offset(pair.b) == 0

    restart_pair_as(__version__, pair)
    run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(pair.b)
    assert send(pair.b, "idle") == 5
