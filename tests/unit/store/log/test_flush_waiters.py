"""No waiter is told "durable" too early, and none is left without a result."""

import random
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from broker_trio.model.errors import StoreFailed
from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.flush import Flusher
from broker_trio.store.stats import StoreStats


class Rig:
    def __init__(self):
        self.disk, self.stats, self.results = SimDisk(random.Random(1)), StoreStats(), []
        self.log = CommitLog(self.disk, TINY, self.stats)
        self.log.open_at(0, None)
        self.flusher = Flusher(self.disk, SimClock(), self.log, TINY, self.stats, self._release)

    def _release(self):
        self.flusher.release_waiters()

    def put(self, size=100, **count):
        self.log.place(size)
        self.log.stage((b"x" * size,), size)
        self.flusher.when_durable(self.log.max_offset, self.results.append, **count)


async def test_each_waiter_times_out_after_its_own_five_seconds(nursery):
    rig = Rig()
    nursery.start_soon(rig.flusher.expire)
    for count in (4, 8):
        rig.put(count=3)
        assert rig.flusher.oldest_wait_s == 0
        await trio.sleep(2)
        rig.put()
        assert (rig.flusher.waiting_count, rig.flusher.oldest_wait_s) == (4, 2)
        await trio.sleep(3.5)
        assert (rig.flusher.waiting_count, rig.flusher.oldest_wait_s) == (1, 3.5)
        await trio.sleep(2)
        assert (rig.stats.flush_timeouts, rig.flusher.oldest_wait_s) == (count, 0)
    assert rig.results == [False] * 4


async def test_flush_is_timed_and_keeps_its_segment_open_while_it_runs(nursery):
    rig = Rig()
    await trio.sleep(1)
    rig.put()
    nursery.start_soon(rig.flusher.flush)
    await trio.sleep(1e-6)
    segment = rig.log.segments.all[0]
    assert (rig.flusher.running_s, segment.pins) == (pytest.approx(1e-6), 1)
    await rig.flusher.flush()
    assert (rig.flusher.running_s, segment.pins, rig.results) == (0, 0, [True])
    assert rig.stats.flush_seconds.total == pytest.approx(trio.current_time() - 1)


async def test_known_result_is_reported_once_and_a_failed_store_confirms_nothing():
    rig = Rig()
    rig.put()
    await rig.flusher.flush()
    rig.flusher.when_durable(100, rig.results.append)
    assert (rig.results, rig.flusher.waiting_count) == ([True, True], 0)
    rig.put()
    rig.disk.faults.fail("flush")
    for flush in (rig.flusher.flush, rig.flusher.flush, lambda: rig.flusher.wait_flushed(200)):
        with pytest.raises(StoreFailed), trio.fail_after(1):
            await flush()
    rig.flusher.when_durable(100, rig.results.append)
    assert rig.results == [True, True, False, False]


async def test_cut_comes_after_a_flush_and_its_error_fails_the_store():
    rig = Rig()
    rig.put()

    def cut():
        assert rig.results == [True]
        raise OSError("broken")

    with pytest.raises(StoreFailed):
        await rig.flusher.around(cut)


async def test_nothing_is_flushed_before_it_is_asked_for(nursery):
    rig = Rig()
    rig.put()
    nursery.start_soon(rig.flusher.run)
    await trio.sleep(1)
    rig.flusher.kick()  # Nothing is written yet.
    nursery.start_soon(rig.flusher.tick)
    await trio.sleep(0.4999)
    assert (rig.results, rig.flusher.running_s) == ([], 0)
    await trio.sleep(0.000_101)
    rig.put()
    await trio.sleep(0.4)
    assert rig.results == [True]


async def test_early_flush_begins_beyond_half_of_the_limit(nursery):
    rig = Rig()
    nursery.start_soon(rig.flusher.run)
    rig.put()
    await rig.flusher.wait_flushed(100)
    for sizes, flushes in (([3_000] * 7 + [4_088, 100], 1), ([1], 2)):
        for size in sizes:
            rig.put(size)
        rig.log.write_out()
        assert rig.log.unflushed_bytes == TINY.unflushed_bytes_max // 2 + flushes - 1
        rig.flusher.kick_if_half()
        await trio.sleep(1)
        assert rig.stats.flushes == flushes


async def test_message_that_comes_during_a_flush_gets_the_next_at_once(nursery):
    rig = Rig()
    nursery.start_soon(rig.flusher.run)
    for sizes in ([100], [3_000, 3_000]):
        for size in sizes:
            rig.put(size)
        rig.log.write_out()
        rig.flusher.kick()
        await trio.sleep(1e-6)
    await trio.sleep(1)
    assert (rig.results, len(rig.log.segments)) == ([True] * 3, 3), "the next segment is prepared"
    second = f"flush {rig.log.segments.all[1].path}"
    assert any(line.endswith(second) for line in rig.disk.faults.history)


async def test_cut_is_durable_when_it_returns():
    rig = Rig()
    rig.put()
    await rig.flusher.around(lambda: rig.log.cut(0, None))
    assert (rig.log.is_dirty, rig.disk.faults.history[-1].split()[1]) == (False, "flush")


async def test_fsync_that_cannot_begin_fails_the_store_and_its_waiters():
    rig, worker = Rig(), Mock(start=Mock(side_effect=OSError("broken")), wait=trio.sleep_forever)
    rig.disk.open_fsync_worker = lambda: worker
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rig.flusher.run)
        await trio.sleep(1)
        rig.put()
        rig.log.write_out()
        with pytest.raises(StoreFailed):
            rig.flusher.kick()
        assert (rig.results, rig.log.is_dirty) == ([False], True)
        nursery.cancel_scope.cancel()
    worker.close.assert_called_once()


async def test_end_of_the_background_task_disturbs_no_other_flush(nursery):
    rig = Rig()
    rig.put()
    nursery.start_soon(rig.flusher.flush)
    with trio.move_on_after(1e-6):
        await rig.flusher.run()
    await trio.sleep(1)
    rig.put()
    rig.log.write_out()
    rig.flusher.kick()
    pipeline = Mock()
    rig.flusher.attach(pipeline)
    await rig.flusher.flush()
    assert (rig.log.flushed_offset, pipeline.handle_fsync.call_count) == (200, 1)
    with trio.testing.assert_checkpoints():
        await rig.flusher.wait_flushed(200)
