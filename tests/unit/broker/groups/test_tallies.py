"""The tallies count each passed message once, and say what they do not know."""

import random

import pytest

from broker_trio.broker.groups import tallies as module
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.groups.queue_tally import SKIPS_MAX, QueueTally
from broker_trio.broker.groups.table import PATH
from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from broker_trio.wire.balance import Balance, add_up
from tests.unit.broker.fakes import EmptyQueues, make_offsets

KEY = "T@G"


def loaded(disk: SimDisk) -> ConsumerOffsets:
    offsets = make_offsets(disk, ManualClock())
    offsets.load(log_is_empty=True)
    return offsets


@pytest.fixture
def offsets() -> ConsumerOffsets:
    table = loaded(SimDisk(random.Random(1)))
    table.commit("G", "T", 0, 0)
    return table


def pull(offsets: ConsumerOffsets, begin: int, end: int, delivered: list[int]) -> None:
    offsets.pulled("G", "T", 0, end, begin)
    offsets.tallies.note_filtered(KEY, 0, module.runs_between(begin, end, delivered))


def test_skips_beyond_the_limit_keep_their_sums() -> None:
    tally = QueueTally(0)
    for number in range(50):
        for _ in range(2):
            tally.skip(number * 10, number * 10 + 3, "reset" if number % 2 else "retention")
    assert len(tally.skips) == SKIPS_MAX
    assert tally.skipped_before(500, 500) == {"reset": 75, "retention": 75}
    tally.rewind(100)
    assert tally.are_skips_estimated
    tally.rewind(0)
    assert (tally.skipped_before(500, 500), tally.are_skips_estimated) == ({}, False)


def test_a_repeated_pull_counts_no_filtered_message_twice(offsets: ConsumerOffsets) -> None:
    """A new member goes on in the middle of what the previous one had pulled."""
    pull(offsets, 0, 10, [2, 7])
    offsets.commit("G", "T", 0, 5)
    pull(offsets, 5, 12, [7, 11])
    offsets.commit("G", "T", 0, 12)
    offsets.commit("G", "T", 0, 3)
    pull(offsets, 3, 12, [7, 11])
    offsets.commit("G", "T", 0, 12)
    tally = offsets.tallies.find(KEY, 0)
    assert (tally.filtered, tally.has_gap) == (9, False)


def test_reads_of_a_member_that_left_without_a_commit_are_not_the_start() -> None:
    offsets = loaded(SimDisk(random.Random(1)))
    offsets.pulled("G", "T", 0, 3)
    offsets.tallies.release(KEY)
    offsets.expect_start("G", "T", 0)
    offsets.commit("G", "T", 0, 3)
    assert offsets.tallies.find(KEY, 0).skipped_before(3, 3) == {"started_later": 3}


def test_a_late_commit_of_the_old_offset_does_not_hide_a_reset(offsets: ConsumerOffsets) -> None:
    offsets.reset("G", "T", 0, 100)
    offsets.end_reset("G", "T", 0)
    offsets.commit("G", "T", 0, 0)
    offsets.commit("G", "T", 0, 100)
    assert offsets.tallies.find(KEY, 0).skipped_before(100, 100) == {"reset": 100}


def test_a_commit_over_deleted_messages_is_an_estimated_skip() -> None:
    """The pull that found them deleted went to the process before this one."""
    queues = EmptyQueues()
    offsets = make_offsets(SimDisk(random.Random(1)), ManualClock(), queues)
    offsets.commit("G", "T", 0, 0)
    queues.first = 40
    offsets.commit("G", "T", 0, 50)
    tally = offsets.tallies.find(KEY, 0)
    assert (tally.skipped_before(50, 50), tally.are_skips_estimated) == ({"retention": 40}, True)


def test_a_member_that_never_commits_takes_bounded_memory(offsets: ConsumerOffsets) -> None:
    for begin in range(0, 10_000, 2):
        pull(offsets, begin, begin + 2, [begin])
    assert len(offsets.tallies.find_reads(KEY, 0).filtered_runs) <= module.QUEUE_RUNS_MAX
    offsets.commit("G", "T", 0, 10_000)
    assert offsets.tallies.find(KEY, 0).filtered == 5_000


@pytest.mark.parametrize("member", [b"", b',"tallies":{"T@G":"[[0,-1]]"}'])
async def test_what_was_passed_without_a_tally_is_unknown(member: bytes) -> None:
    """An older release has written the file, or the tally is damaged."""
    disk = SimDisk(random.Random(1))
    await disk.replace(PATH, b'{"offsetTable":{"T@G":{0:9}}' + member + b"}")
    offsets = loaded(disk)
    offsets.commit("G", "T", 0, 12)
    await offsets.file.persist_if_dirty()
    assert loaded(disk).tallies.find(KEY, 0).unknown_to == 9


def test_unknown_messages_make_no_figure_zero_that_they_may_belong_to() -> None:
    figures = Balance(topic="T", stored=12, unknown=9).figures()
    assert (figures["done"], figures["skipped"], figures["waiting"]) == (3, None, 0)


def test_a_copy_whose_original_is_in_flight_counts_once() -> None:
    balance = Balance(topic="T", stored=1, in_flight=1, retry_copies=1)
    assert {state for state, count in balance.counts().items() if count} == {"retrying"}
    assert balance.estimates() == {"done", "in_flight"}


@pytest.mark.parametrize(("skipped", "retrying"), [(3, 2), (4, 1)])
def test_a_popped_retry_is_the_last_to_give_way_in_the_sum(skipped: int, retrying: int) -> None:
    counts = Balance(
        topic="T", stored=5, retry_leases=2, dead=3, skipped={"reset": skipped}
    ).counts()
    assert (counts["retrying"], counts["dead"], sum(counts.values())) == (retrying, 0, 5)


def test_what_no_state_explains_is_unknown_and_not_done() -> None:
    balance = Balance(topic="T", stored=10, acknowledged=6, waiting=1)
    assert (balance.counts()["done"], balance.counts()["unknown"]) == (6, 3)
    assert balance.bounds()["done"] == (6, 9)


def test_the_share_of_an_apache_broker_is_no_evidence() -> None:
    shares = [Balance(topic="T", stored=5, waiting=1), Balance(topic="T", stored=3, acknowledged=3)]
    total = add_up("T", shares)
    assert (total.counts()["done"], total.bounds()["done"]) == (7, (3, 7))
