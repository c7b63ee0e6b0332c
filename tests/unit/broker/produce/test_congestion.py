"""Senders are slowed down before a queue is full, and never while the broker keeps up."""

from types import SimpleNamespace

import pytest

from broker_trio.broker.produce.congestion import Congestion
from broker_trio.store.config import MIB, StoreConfig


def build(*, unconfirmed=(0, 0, 0), unflushed=0, fsync_s=0, forwarded=None, lite=0, pair=False):
    count, size, waited_s = unconfirmed
    store = SimpleNamespace(
        log=SimpleNamespace(unflushed_bytes=unflushed, max_offset=MIB + size),
        confirm_offset=MIB,
        flush_running_s=fsync_s,
        flush_waiting_count=0 if pair else count,
        flush_oldest_wait_s=0 if pair else waited_s,
    )
    role = SimpleNamespace(acks=None, forwarding=None)
    if pair:
        role.acks = SimpleNamespace(
            waiting_count=count, oldest_wait_s=lambda _now: waited_s, refused_busy=10
        )
    if forwarded is not None:
        role.forwarding = SimpleNamespace(
            is_queueing=forwarded > 0, fill=forwarded, refused_full=100
        )
    queue = SimpleNamespace(waiting_count=int(lite * 100), fill=lite, refused_full=1)
    return Congestion(store, StoreConfig(unflushed_bytes_max=100), role, queue)


@pytest.mark.parametrize("pair", [False, True])
async def test_unconfirmed_sends_congest_only_if_they_are_many_and_late(pair):
    expected = {
        (0, 8 * MIB, 1): 0,
        (255, 4 * MIB - 1, 1): 0,
        (256, 1, 0.024): 0,
        (256, 1, 0.025): 0.25,
        (1, 4 * MIB, 1): 0.25,
        (512, 12 * MIB, 1): 0.75,
        (9_999, 1, 1): 1,
    }
    assert {case: build(unconfirmed=case, pair=pair).measure() for case in expected} == expected


@pytest.mark.parametrize(
    ("state", "congestion"),
    [
        ({"unflushed": 60, "forwarded": 0.01, "lite": 0.05}, 0),
        ({"unflushed": 70}, 0.4),
        ({"unflushed": 85, "fsync_s": 4.999}, 1),
        ({"unflushed": 85, "fsync_s": 5}, 0),
        ({"forwarded": 0.4, "lite": 0.12}, 1),
        ({"forwarded": 0, "lite": 0.12}, 0.2),
    ],
)
def test_fullest_queue_sets_the_congestion(state, congestion):
    assert build(**state).measure() == pytest.approx(congestion)


def test_slow_fsync_is_overdue_only_if_much_is_unflushed():
    assert not build(unflushed=60, fsync_s=9).is_disk_overdue()
    assert build(unflushed=61, fsync_s=9).is_disk_overdue()


def test_refusals_of_all_queues_add_up():
    assert (build().count_refused(), build(pair=True, forwarded=0).count_refused()) == (1, 111)
