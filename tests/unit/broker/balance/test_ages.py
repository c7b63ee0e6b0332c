"""Ages of what waits: exact where nobody moves, a second too high at most for who keeps up."""

import random
from collections.abc import AsyncIterator

import msgspec
import pytest
import trio
from trio.testing import MockClock

from broker_trio.broker.balance import message_ages as ages_module
from broker_trio.broker.balance import unread_times as places
from broker_trio.broker.balance.message_ages import Ages
from broker_trio.model.hosts import encode_host
from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY
from broker_trio.store.store import Draft, Store
from broker_trio.store.user import NoBroker
from tests.unit.broker.fakes import make_offsets

HOST = encode_host("10.0.0.1:10911")
START_MS = 1_000_000
CONFIG = msgspec.structs.replace(TINY, commit_log_segment_bytes=1 << 20)


class Rig:
    """A store, a table of offsets and their ages; time passes by `after` only."""

    def __init__(self, disk: SimDisk, clock: ManualClock, store: Store) -> None:
        self.disk, self.clock, self.store = disk, clock, store
        self.offsets = make_offsets(disk, clock)
        self.ages = Ages(clock, store, self.offsets)

    def put(self, count: int = 1, queue_id: int = 0, body: bytes = b"hello") -> None:
        for _ in range(count):
            self.store.appender.append(Draft("orders", queue_id, body, b"", 0, 0, 0, HOST, 0))
        self.store.write_out()

    def commit(self, offset: int, queue_id: int = 0) -> None:
        self.offsets.commit("g", "orders", queue_id, offset)

    def age(self) -> int | None:
        """As a scrape makes it."""
        since = self.ages.unconsumed_since("orders", "g", self.offsets.queues("g", "orders"))
        return None if since is None else self.clock.wall_ms() - since

    async def after(self, seconds: float) -> None:
        """Whole seconds, each with its mark."""
        for _ in range(int(seconds)):
            self.clock.advance(1)
            await self.ages.mark()
        self.clock.advance(seconds % 1)


@pytest.fixture
async def rig(nursery: trio.Nursery, autojump_clock: trio.testing.MockClock) -> AsyncIterator[Rig]:
    disk, clock = SimDisk(random.Random(1)), ManualClock(START_MS)
    store = Store(disk, clock, random.Random(2), CONFIG, HOST)
    store.attach(NoBroker())
    await nursery.start(store.run)
    made = Rig(disk, clock, store)
    await made.ages.mark()
    yield made
    nursery.cancel_scope.cancel()


async def test_a_group_that_keeps_up_has_no_sawtooth(rig: Rig, autojump_clock: MockClock) -> None:
    """Its oldest message is a moment old at each scrape, whenever anybody looked: within a second.

    Ten messages a second, of which the last two wait; a poll at the start and none later.
    """
    rig.commit(0)
    await rig.ages.poll()
    ages = []
    for sent in range(1, 300):
        rig.put()
        rig.commit(max(0, sent - 2))
        ages.append((rig.age(), 100 if sent > 1 else 0))
        rig.clock.advance(0.1)
        if sent % 10 == 0:
            await rig.ages.mark()
    too_high = [age - truth for age, truth in ages if age is not None]
    assert len(too_high) == len(ages)
    assert min(too_high) >= 0
    assert max(too_high) <= 1_000


async def test_a_message_after_a_long_silence_is_young(rig: Rig, autojump_clock: MockClock) -> None:
    """Neither the last message before it nor the last poll makes it old."""
    rig.put(3)
    rig.commit(3)
    await rig.ages.poll()
    await rig.after(120.5)
    rig.put()
    assert rig.age() == 500, "up to the mark before it"
    await rig.after(2)
    assert rig.age() == 2_000, "its own store time"


async def test_a_segment_that_ends_in_a_silence_makes_nothing_old(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """The log's end was marked where a filler came: what came then lies in the next segment."""
    rig.put()
    rig.commit(1)
    await rig.ages.poll()
    await rig.after(3_600)
    big = b"x" * (CONFIG.commit_log_segment_bytes - 150)
    await rig.store.wait_flushed(rig.store.log.max_offset)
    rig.put(body=big)
    assert rig.store.log.max_offset > CONFIG.commit_log_segment_bytes
    for seconds in range(1, 4):
        await rig.after(1)
        assert rig.age() == seconds * 1_000


async def test_mark_at_a_segment_end_waits_for_the_next_record(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """A slave may see the filler, and the record behind it later."""
    rig.put()
    await rig.after(1)
    big = b"x" * (CONFIG.commit_log_segment_bytes - 150)
    await rig.store.wait_flushed(rig.store.log.max_offset)
    rig.store.bound = CONFIG.commit_log_segment_bytes
    rig.put(body=big)
    rig.commit(1)
    await rig.after(5)
    rig.store.raise_bound(rig.store.log.max_offset)
    assert rig.age() == 5_000
    await rig.after(1)
    assert rig.age() == 6_000


async def test_a_group_that_stands_still_has_its_message_s_age(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """Exactly, also when no mark reaches back so far; nobody reads the log again for it."""
    rig.put(2)
    rig.commit(0)
    await rig.ages.poll()
    await rig.after(30)
    assert rig.age() == 30_000
    rig.ages._marks = ages_module.StoreTimes()
    rig.disk.cold = 1.0
    assert rig.age() == 30_000
    reads = rig.store.reader.store_time_at
    rig.store.reader.store_time_at = None  # type: ignore[assignment,method-assign]
    await rig.ages.poll()
    rig.store.reader.store_time_at = reads  # type: ignore[method-assign]
    assert rig.age() == 30_000


async def test_a_group_in_an_old_backlog_is_as_old_as_where_it_came_from(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """Too high by what it moved since the poll, and never too low; unknown before the first."""
    for _ in range(5):
        rig.put()
        await rig.after(10)
    rig.ages._marks = ages_module.StoreTimes()  # as after a restart
    await rig.ages.mark()
    rig.commit(1)
    assert rig.age() is None, "not known, which is not 0"
    await rig.ages.poll()
    assert rig.age() == 40_000
    rig.commit(3)
    assert rig.age() == 40_000, "its next message is 20 s old"
    await rig.ages.poll()
    assert rig.age() == 20_000
    rig.commit(0)
    assert rig.age() is None, "reset to where nobody looked"
    await rig.ages.poll()
    assert rig.age() == 50_000


async def test_the_oldest_queue_counts_and_one_unknown_hides_the_pair(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """A number that leaves the worst queue out would be too low."""
    rig.put(1, 0)
    await rig.after(5)
    rig.put(1, 1)
    await rig.after(2)
    rig.commit(0, 0)
    rig.commit(0, 1)
    assert rig.age() == 7_000
    rig.commit(1, 0)
    assert rig.age() == 2_000
    rig.commit(0, 0)
    rig.ages._marks = ages_module.StoreTimes()
    rig.ages._marks.note(rig.store.queues.get("orders", 0).physical_end, START_MS)
    assert rig.age() is None


async def test_a_cold_unit_is_not_waited_for(rig: Rig, autojump_clock: MockClock) -> None:
    """A scrape takes what is in memory; the poll, which may wait, finds the rest."""
    rig.put(3)
    rig.commit(1)
    await rig.store.queues.flush()
    await rig.after(1)
    rig.disk.cold = 1.0
    assert rig.age() is None
    await rig.ages.poll()
    assert rig.age() == 1_000


async def test_pulled_and_unacknowledged_ages_are_separate(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """The oldest message that was not even pulled is younger than the oldest not acknowledged."""
    rig.put()
    await rig.after(4)
    rig.put()
    await rig.after(3)
    rig.commit(0)
    rig.offsets.pulled("g", "orders", 0, 1)
    await rig.ages.poll()
    since = rig.ages.unpulled_since("orders", "g", {0: 1})
    assert since is not None
    assert (rig.age(), rig.clock.wall_ms() - since) == (7_000, 3_000)


async def test_poll_keeps_a_bounded_number_of_offsets(
    rig: Rig, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What is beyond the limit has an age while marks know it."""
    monkeypatch.setattr(places, "QUEUES_MAX", 2)
    for queue_id in range(4):
        rig.put(1, queue_id)
        rig.commit(0, queue_id)
    await rig.after(2)
    await rig.ages.poll()
    assert rig.ages._unread_times.unconsumed.get("orders@g").keys() == {0, 1}
    assert rig.age() == 2_000


async def test_poll_resumes_where_the_previous_one_ended(
    rig: Rig, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its cost is independent of the number of groups; removed groups go after a round."""
    monkeypatch.setattr(places, "QUEUES_PER_POLL", 3)
    rig.put(2)
    for number in range(7):
        rig.offsets.commit(f"g{number}", "orders", 0, 0)
    seen = rig.ages._unread_times.unconsumed

    def known() -> list[int]:
        return [number for number in range(7) if seen.get(f"orders@g{number}")]

    for expected in ([0, 1, 2], [0, 1, 2, 3, 4, 5], [0, 1, 2, 3, 4, 5, 6]):
        await rig.ages.poll()
        assert known() == expected
    rig.offsets.delete_group("g5")
    rig.offsets.commit("g6", "orders", 0, 2)
    for expected in ([0, 1, 2, 3, 4, 5, 6], [0, 1, 2, 3, 4]):
        await rig.ages.poll()
        assert known() == expected


async def test_service_marks_each_second_and_polls_every_ten(
    nursery: trio.Nursery, rig: Rig, autojump_clock: MockClock
) -> None:
    await nursery.start(rig.ages.run)
    rig.put()
    rig.commit(0)
    rig.clock.advance(60)
    await trio.sleep(1.5)
    assert rig.ages._marks.unread(rig.store.log.max_offset) is None
    assert rig.age() == 60_000
    assert rig.ages._unread_times.unconsumed.get("orders@g") == {}
    await trio.sleep(10)
    assert rig.ages._unread_times.unconsumed.get("orders@g")[0][:2] == (0, START_MS)


async def test_retained_age_stays_consistent_with_lag_age_while_files_expire(
    rig: Rig, autojump_clock: MockClock
) -> None:
    """An alert compares both; files go between two polls, in front of a group that stands."""
    assert rig.ages.kept_since() is None
    rig.commit(0)
    for _ in range(40):
        rig.put(body=b"x" * 50_000)
        await rig.store.wait_flushed(rig.store.log.max_offset)
        if rig.clock.wall_ms() == START_MS:
            await rig.ages.poll()
        await rig.after(1)
    assert (rig.ages.kept_since(), rig.age()) == (START_MS, 40_000)
    rig.store.log.drop_first()
    await rig.store.queues.delete_expired(rig.store.log.min_offset)
    age, waits = rig.clock.wall_ms() - (rig.ages.kept_since() or 0), rig.age()
    assert waits is not None
    assert 20_000 <= age <= 22_000
    assert abs(age - waits) <= 2_000
    await rig.ages.poll()
    assert rig.clock.wall_ms() - (rig.ages.kept_since() or 0) == rig.age() == 20_000
