"""The reservation table agrees with a plain dict, and tells its watcher of what it must know."""

import random
from unittest.mock import Mock

import pytest

from broker_trio.broker.pop import records, reservations, table
from broker_trio.broker.pop.records import QueueEntry, RecordDraft, ReservationRecord
from broker_trio.broker.pop.reservations import (
    ATTEMPT,
    READY,
    UNCOUNTED,
    WAITING,
    QueueReservations,
    Reservation,
)
from broker_trio.broker.pop.table import ReservationTable, reservations_of
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.sim.clock import ManualClock
from broker_trio.wire import cbor

LITE_KEYS = ("%LMQ%$P$a@G", "%LMQ%$P$b@G")


class Watched:
    """A master's table, whose clock begins at 0."""

    def __init__(self, *, is_logged=True):
        self.watcher = Mock()
        self.table = ReservationTable(ManualClock())
        self.table.attach(self.watcher)
        self.table.is_logged = is_logged
        self.table.set_clock(0)

    def lend(self, count, due_ms=100, *, key="T@G", queue_id=0, holder="", attempt_id=""):
        queue = self.table.find(key, queue_id) or self.table.open(key, queue_id, 0)
        grant = self.table.new_grant("G", holder, attempt_id, 1)
        self.table.lend(queue, range(queue.cursor, queue.cursor + count), due_ms, grant)
        self.table.move(queue, queue.cursor + count)
        return queue

    def log(self):
        draft = RecordDraft(self.table, {})
        draft.add_changes()
        draft.mark_logged()
        return draft.entries

    def expire_at(self, now_ms):
        self.table.set_clock(now_ms)
        return self.table.expire()


@pytest.mark.parametrize("seed", range(4))
def test_reservations_of_a_queue_are_like_a_dict_in_few_small_blocks(monkeypatch, seed):
    monkeypatch.setattr(reservations, "BLOCK_MAX", 3)
    rng, queue, model = random.Random(seed), QueueReservations("T@G", 0, 99), {}
    for step in range(300):
        offset = rng.randrange(30)
        old_grant = model[offset].grant if offset in model else None
        if rng.random() < (0.8 if step % 100 < 60 else 0.1):
            due_ms = rng.choice((READY, rng.randrange(50)))
            model[offset] = Reservation(offset, due_ms, ATTEMPT | rng.randrange(4), step)
            assert queue.put(model[offset]) == old_grant
        else:
            model.pop(offset, None)
            assert queue.remove(offset) == old_grant
        if step % 9 == 0:
            expired = queue.take_expired(20, 99)
            assert expired == sorted(one for one in model.values() if one.due_ms <= 20)
            for one in expired:
                model[one.offset] = one._replace(due_ms=READY)
                queue.put(model[one.offset])
        kept = sorted(model.values())
        ready = [one for one in kept if one.due_ms == READY]
        assert list(queue.reservations_from(offset)) == [
            one for one in kept if one.offset >= offset
        ]
        assert (queue.get(offset), queue.lowest) == (model.get(offset), min(model, default=99))
        assert (queue.count, queue.ready) == (len(kept), len(ready))
        assert queue.waiting == sum(one.state & WAITING for one in kept)
        assert queue.early_acks == sum(not one.state & WAITING for one in ready)
        assert queue.soonest_ms <= min((one.due_ms for one in kept), default=READY)
        assert all(0 < len(block.offsets) <= 6 for block in queue._blocks)
        if ready:
            run = [one for at, one in enumerate(ready[:3]) if one.offset == ready[0].offset + at]
            assert queue.ready_run(3) == run


def test_blocks_are_filled_and_scattered_reservations_share_one(monkeypatch):
    monkeypatch.setattr(reservations, "BLOCK_MAX", 4)
    queue = QueueReservations("T@G", 0, 0)
    for offset in range(0, 16, 2):
        queue.extend([offset, offset + 1], 50 - offset, ATTEMPT, 0)
    assert [len(block.offsets) for block in queue._blocks] == [4] * 4
    assert [one.offset for one in queue.take_expired(99, 4)] == [0, 1, 2, 3]
    for offset in range(16):
        if offset % 4:
            queue.remove(offset)
    assert [list(block.offsets) for block in queue._blocks] == [[0, 4, 8, 12]]


def test_reservation_expires_at_its_deadline_and_counts_as_lapsed_only_if_it_was_in_flight():
    rig = Watched()
    queue = rig.lend(2, 100)
    rig.lend(1, 200)
    rig.table.put(queue, Reservation(1, 100, ATTEMPT | WAITING))
    assert (rig.expire_at(99), rig.table.soonest_ms) == (0, 100)
    assert (rig.expire_at(100), rig.table.soonest_ms, queue.lapsed) == (2, 200, {0})
    assert (queue.ready, queue.waiting, rig.table.events["expired"]) == (2, 2, 1)
    rig.watcher.note_ready.assert_called_with(queue)
    assert (rig.expire_at(200), rig.table.soonest_ms, rig.table._timed) == (1, READY, {})
    rig.table.acknowledge(queue, 2, is_ordered=True)
    assert queue.lapsed == {0}
    rig.table.remove(queue, 0)
    assert queue.lapsed == set()


def test_slave_counts_no_expiry_and_has_nothing_to_log():
    rig = Watched(is_logged=False)
    queue = rig.lend(1)
    assert (rig.expire_at(100), rig.table.events["expired"]) == (1, 0)
    rig.table.drop(queue)
    assert (rig.table.dirty, rig.table.dropped, rig.watcher.note_dirty.call_count) == ({}, {}, 0)


def test_one_step_expires_a_bounded_number(monkeypatch):
    monkeypatch.setattr(reservations, "BLOCK_MAX", 1)
    monkeypatch.setattr(table, "EXPIRED_A_STEP", 2)
    rig = Watched()
    for queue_id in (0, 0, 0, 1, 1):
        rig.lend(1, queue_id=queue_id)
    assert [rig.expire_at(100) for _ in range(4)] == [2, 2, 1, 0]


def test_watcher_hears_only_of_an_earlier_deadline_and_of_the_first_change():
    rig = Watched()
    assert rig.watcher.note_sooner.call_count == 1, "the clock was set"
    for queue_id, due_ms, count in ((0, 100, 2), (0, 150, 2), (1, 100, 2), (1, 99, 3)):
        rig.lend(1, due_ms, queue_id=queue_id)
        assert rig.watcher.note_sooner.call_count == count
    assert rig.watcher.note_dirty.call_count == 1
    rig.log()
    rig.table.drop(rig.table.find("T@G", 0))
    assert rig.watcher.note_dirty.call_count == 2


@pytest.mark.parametrize("end", ["remove", "skip", "drop"])
@pytest.mark.parametrize("keys", [("T@G", "U@G"), LITE_KEYS], ids=["topics", "lite topics"])
def test_ended_reservations_leave_no_grant_holder_or_count(keys, end):
    rig = Watched()
    first = rig.lend(2, key=keys[0], holder="c", attempt_id="a")
    second = rig.lend(1, key=keys[1], holder="c")
    is_lite = keys == LITE_KEYS
    found = rig.table
    assert (found.count, found.queue_count, found.lite_queue_count) == (3, 2, 2 * is_lite)
    assert found.count_group_reservations(first) == 2 + is_lite
    assert (list(found.attempts), len(found.holders["c"].grants)) == ([("G", "c", "a")], 2)
    for queue, holders in ((first, ["c"]), (second, [])):
        if end == "remove":
            assert [found.remove(queue, at) for at in range(3)].count(True) == queue.cursor
        elif end == "skip":
            reserved = queue.count
            assert (found.skip_to(queue, 7), queue.cursor) == (reserved, 7)
        else:
            found.drop(queue)
        assert (list(found.holders), found.attempts) == (holders, {})
    assert (found.count, found.grants) == (0, {})
    assert not (found._timed and (is_lite or end == "drop"))
    for queue in list(found.queues()):
        found.drop(queue)
    assert (found.groups, found.lite, found.dirty) == ({}, {}, {})
    assert (found.queue_count, found.lite_queue_count, first.is_dropped) == (0, 0, True)
    assert [(one.key, one.cursor) for one in rig.log()] == [(key, None) for key in keys]
    assert found.dropped == {}


def test_skip_keeps_the_reservation_at_its_offset_and_never_moves_the_cursor_back():
    rig = Watched()
    queue = rig.lend(3)
    assert (rig.table.skip_to(queue, 1), queue.lowest, queue.cursor) == (1, 1, 3)


def test_attempt_id_names_its_newest_grant_and_grants_have_a_limit(monkeypatch):
    monkeypatch.setattr(table, "GRANTS_MAX", 2)
    rig = Watched()
    for _ in range(3):
        queue = rig.lend(1, attempt_id="a")
    assert [reservation.grant for reservation in queue.reservations_from(0)] == [1, 2, 0]
    rig.table.remove(queue, 0)
    assert reservations_of(rig.table.attempts["G", "", "a"]) == [(queue, queue.get(1))]
    assert rig.table.holders == {}
    rig.table.release(queue, queue.get(1))
    assert (rig.table.grants, rig.table.attempts) == ({}, {})


def test_cleared_table_has_dropped_its_queues_and_counts_nothing():
    rig = Watched()
    queue = rig.lend(1, key=LITE_KEYS[0], holder="c", attempt_id="a")
    rig.table.drop(rig.lend(1))
    rig.table.clear()
    fresh = Watched(is_logged=False).table
    own = {"_clock", "_watcher"}
    assert {name for name, value in vars(fresh).items() if getattr(rig.table, name) != value} <= own
    assert (queue.is_dropped, fresh.count, fresh.queue_count) == (True, 0, 0)


def test_early_ack_counts_once_and_its_repeat_costs_no_attempt():
    rig = Watched()
    queue = rig.lend(3)
    acks = [rig.table.acknowledge(queue, at, is_ordered=True) for at in (2, 2, 7)]
    assert (acks, queue.count, queue.get_unacknowledged(2)) == ([True, False, False], 3, None)
    rig.table.void_early_acks(queue)
    assert queue.get(2) == Reservation(2, READY, ATTEMPT | UNCOUNTED | WAITING)
    assert (queue.get(1).due_ms, queue.get(2).next_attempt) == (100, 1)


def test_record_has_only_the_changes_since_the_last_one():
    rig = Watched()
    queue = rig.lend(3, holder="c", attempt_id="a")
    rig.table.remove(queue, 0)
    (entry,) = rig.log()
    assert ([one[0] for one in entry.reservations], entry.removed) == ([1, 2], [])
    assert (entry.resets, entry.grants) == (0, {1: ("c", "a")})
    rig.lend(1)
    rig.table.remove(queue, 3)
    rig.table.remove(queue, 2)
    assert (rig.log(), rig.log()) == ([QueueEntry("T@G", 0, 0, 4, [], [2])], [])


@pytest.mark.parametrize("change", ["reservations", "removals", "queues", "drops", "grants"])
def test_no_record_is_much_larger_than_its_limit(monkeypatch, change):
    rig = Watched()
    holder = "h" * 100 if change == "grants" else ""
    for number in range(60):
        queue_id = (
            0
            if change in {"reservations", "grants"}
            else number // 10
            if change == "removals"
            else number
        )
        rig.lend(
            1 if change != "queues" else 0, key="T" * 20 + "@G", queue_id=queue_id, holder=holder
        )
    if change in {"removals", "drops"}:
        rig.log()
        for queue in list(rig.table.queues()):
            rig.table.drop(queue) if change == "drops" else rig.table.skip_to(queue, 10)
    monkeypatch.setattr(records, "RECORD_BYTES", 260)
    sizes = []
    while entries := rig.log():
        items = sum(len(one.reservations) + len(one.removed) for one in entries)
        sizes.append(items or len(entries))
    expected = {"reservations": 11, "removals": 20, "queues": 5, "drops": 5, "grants": 2}[change]
    assert (sizes[0], sum(sizes)) == (expected, 60)


def test_snapshot_leaves_out_what_was_dropped_meanwhile_or_is_not_logged_yet(monkeypatch):
    rig = Watched()
    kept, dropped = rig.lend(2), rig.lend(2, queue_id=1)
    rig.log()
    rig.lend(1)
    monkeypatch.setattr(records, "RECORD_BYTES", 50)
    slices = records.snapshot(rig.table, {"T@G": 3})
    found = [next(slices)]
    rig.table.drop(dropped)
    found += slices
    assert [is_last for _, is_last in found] == [False, False, True]
    entries = [entry for draft, _ in found for entry in draft.entries]
    assert entries == [QueueEntry("T@G", 0, 3, 2, [kept.get(at)[:]]) for at in (0, 1)]


@pytest.mark.parametrize(
    "entry",
    [
        QueueEntry("T@G", 0, 0, 4),
        QueueEntry("T@G", 0, 0, 5, [(5, 0, ATTEMPT, 0)]),
        QueueEntry("T@G", 0, 0, 5, [(4, 0, ATTEMPT, 9)]),
    ],
    ids=["cursor goes back", "reservation beyond the cursor", "unknown grant"],
)
def test_impossible_record_is_refused(entry):
    found = Watched(is_logged=False).table
    records.apply(found, ReservationRecord(1, 7, 0, [QueueEntry("T@G", 0, 2, 5)]))
    assert (found.now_ms(), found.groups["T@G"].resets) == (7, 2)
    with pytest.raises(RemoteProtocolError):
        records.apply(found, ReservationRecord(1, 0, 0, [entry]))
    records.apply(found, ReservationRecord(1, 0, 0, [QueueEntry("T@G", 0, 0, None)] * 2))
    assert found.groups == {}


@pytest.mark.parametrize("record", [[2, 0, 0, []], [1, -1, 0, []], [1, 2**63, 0, []], "text"])
def test_record_of_another_format_is_refused(record):
    assert records.decode(cbor.dumps([1, 2**63 - 1, 0, []])).now_ms == 2**63 - 1
    with pytest.raises(RemoteProtocolError):
        records.decode(cbor.dumps(record))
