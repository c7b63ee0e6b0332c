"""Tests the buffer from which checksums are computed and the log's newest bytes are read."""

import random

import pytest

from broker_trio.sim.disk import SimDisk
from broker_trio.store.checksums.files import RECENT_GROWTH, LogChecksums
from tests.seeds import drawn


@pytest.mark.parametrize("seed", drawn(3))
def test_recent_bytes_are_the_end_of_the_log_after_any_growth_and_trimming(seed):
    draw = random.Random(seed)
    checksums = LogChecksums(SimDisk(random.Random(seed)), segment_bytes=1 << 20)
    checksums.open_at(0)
    log = b""
    for _ in range(60):
        parts = [draw.randbytes(draw.choice((0, 7, 900, 5_000))) for _ in range(draw.randint(1, 3))]
        checksums.append(parts)
        log += b"".join(parts)
        if draw.random() < 0.3:
            keep_bytes = draw.choice((0, 100, 4_000))
            checksums.catch_up(keep_bytes=keep_bytes)
            assert len(checksums.recent) <= RECENT_GROWTH * keep_bytes
        assert checksums.recent == log[checksums.recent_begin :]


def test_a_huge_append_does_not_keep_its_memory():
    checksums = LogChecksums(SimDisk(random.Random(1)), segment_bytes=1 << 20)
    checksums.open_at(0)
    checksums.append([bytes(100_000)])
    checksums.catch_up(keep_bytes=1_000)
    assert len(checksums.recent.obj) == 1_000
