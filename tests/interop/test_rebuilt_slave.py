"""A slave that 0.9.0 rebuilt works beside this version, and its upgrade corrects its offsets."""

import shutil
from typing import Final

import pytest

from broker_trio import __version__
from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.interop.command_runs import run_command
from tests.interop.pairs import NAME, PROBE, Pair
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


@pytest.mark.parametrize("pair", [{"settings": QUICK_RETENTION}], indirect=True, ids=["expiring"])
def test_expired_queue_goes_on_after_the_upgrade_of_a_rebuilt_slave(pair: Pair) -> None:
    for topic in ["idle"] * 5 + ["busy"] * 10:
        send(pair.a, topic)
    wait_for(lambda: first_idle_offset(pair.a) == 5, "retention")
    pair.b.stop(kill=True)
    run_command(pair, "degrade", f"{NAME}/1")
    shutil.rmtree(pair.b.directory / "store")
    switch_to("0.9.0", pair.b)
    pair.b.start()
    pair.wait_healthy()

    run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(pair.b)
    assert (send(pair.b, "busy"), first_idle_offset(pair.b)) == (10, 0)
    run_command(pair, "switchover", f"{NAME}/2", f"{NAME}/1")
    pair.wait_healthy()

    pair.b.stop()
    switch_to(__version__, pair.b)
    pair.b.start()
    pair.wait_healthy()
    run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(pair.b)
    assert send(pair.b, "idle") == 5
