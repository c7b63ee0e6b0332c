"""Real processes repair real files."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import pytest

from broker_trio.model.codes import RequestCode
from broker_trio.wire.integrity import (
    IntegrityReport,
    VerifyRequest,
    decode_integrity,
    encode_integrity,
)
from broker_trio.wire.records.record import decode_records
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.interop.pairs import PROBE, Pair
from tests.waiting import wait_for

SMALL_SEGMENTS: Final = {
    "BROKER_TRIO__STORE__COMMIT_LOG_SEGMENT_BYTES": "262144",
    "BROKER_TRIO__STORE__MESSAGE_SIZE_MAX": "131072",
    "BROKER_TRIO__STORE__RESERVE_BYTES": "131072",
}
MESSAGES: Final = 100

pytestmark = pytest.mark.parametrize(
    "pair", [{"settings": SMALL_SEGMENTS}], indirect=True, ids=["small"]
)


def make_body(number: int) -> bytes:
    return b"message %03d " % number * 1_000


def send(server: ServerProcess, numbers: range) -> None:
    for number in numbers:
        response = raw.ask(server.address, RequestCode.SEND_MESSAGE, PROBE, body=make_body(number))
        assert response.code == 0, response.remark


def read_bodies(server: ServerProcess, count: int) -> list[bytes]:
    header = {
        "consumerGroup": "TOOLS_CONSUMER", "topic": PROBE["topic"], "queueId": 0, "maxMsgNums": 32,
        "sysFlag": 4, "commitOffset": 0, "suspendTimeoutMillis": 0, "subscription": "*",
        "subVersion": 0,
    }  # fmt: skip
    bodies = []
    offset = 0
    while offset < count:
        response = raw.ask(
            server.address, RequestCode.PULL_MESSAGE, header | {"queueOffset": offset}
        )
        assert response.code == 0, response.remark
        bodies += [message.stored_body for message in decode_records(response.body)]
        offset = int(response.ext["nextBeginOffset"])
    return bodies


def list_segments(server: ServerProcess) -> list[Path]:
    paths = sorted((server.directory / "store/commitlog").iterdir())
    return [path for path in paths if any(path.read_bytes())]


def read_log(server: ServerProcess) -> bytes:
    return b"".join(path.read_bytes() for path in list_segments(server))


def flip_bit(path: Path, position: int) -> None:
    with path.open("r+b") as file:
        (byte,) = os.pread(file.fileno(), 1, position)
        os.pwrite(file.fileno(), bytes([byte ^ 1]), position)


def verify(server: ServerProcess) -> IntegrityReport:
    def ask(code: RequestCode, body: bytes = b"") -> IntegrityReport:
        return decode_integrity(raw.ask(server.address, code, body=body).body, IntegrityReport)

    before = ask(RequestCode.VERIFY, encode_integrity(VerifyRequest()))
    wait_for(lambda: ask(RequestCode.INTEGRITY).last != before.last, "the pass")
    return ask(RequestCode.INTEGRITY)


def test_running_replicas_repair_different_damage_from_each_other(pair: Pair) -> None:
    send(pair.a, range(MESSAGES))
    written = read_log(pair.a)
    flip_bit(list_segments(pair.a)[0], 5_000)
    os.truncate(list_segments(pair.a)[1], 1_000)
    flip_bit(list_segments(pair.b)[0], 12_500)
    list_segments(pair.b)[2].unlink()
    assert list(map(make_body, range(MESSAGES))) == read_bodies(pair.a, MESSAGES)
    for server in (pair.a, pair.b):
        report = verify(server)
        assert (report.lost_count, report.damaged, report.repaired_count >= 2) == (0, (), True)
    assert written == read_log(pair.a) == read_log(pair.b)


def test_killed_replicas_whose_starts_need_each_other_lose_nothing(pair: Pair) -> None:
    send(pair.a, range(MESSAGES))
    for server in (pair.a, pair.b):
        server.stop(kill=True)
    written = read_log(pair.a)
    os.truncate(list_segments(pair.a)[-1], 30_000)
    flip_bit(list_segments(pair.b)[-1], 5_000)
    with ThreadPoolExecutor() as threads:
        list(threads.map(ServerProcess.start, (pair.a, pair.b)))
    pair.wait_healthy()
    assert verify(pair.b).lost_count == 0
    assert written == read_log(pair.a) == read_log(pair.b)
    assert not (pair.b.directory / "store/divergent").exists()
