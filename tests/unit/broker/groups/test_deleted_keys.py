"""What a broker remembers of deleted offsets is limited, also after a restart."""

import random

from broker_trio.broker.groups.deleted_keys import FORGOTTEN_AT_ONCE_MAX, KEPT, DeletedKeys
from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from tests.unit.broker.fakes import make_offsets


def add_keys(deleted, count):
    for number in range(count):
        deleted.add(f"T@{number}")


def load_offsets(disk):
    offsets = make_offsets(disk, ManualClock())
    offsets.load(log_is_empty=True)
    return offsets


def test_marker_from_before_a_deletion_does_not_cover_it():
    deleted = DeletedKeys()
    deleted.note_markers(requested=1, saved=0)
    add_keys(deleted, KEPT + 1)
    deleted.note_markers(requested=2, saved=1)
    deleted.note_markers(requested=3, saved=1)
    assert deleted.take_surplus() == []
    deleted.note_markers(requested=4, saved=2)
    assert deleted.take_surplus() == ["T@0"]


def test_large_surplus_is_taken_in_parts():
    deleted = DeletedKeys()
    add_keys(deleted, KEPT + FORGOTTEN_AT_ONCE_MAX + 1)
    deleted.note_all_saved()
    assert [len(deleted.take_surplus()) for _ in range(3)] == [FORGOTTEN_AT_ONCE_MAX, 1, 0]


async def test_restart_forgets_old_deletions_but_no_generation_in_use(autojump_clock, monkeypatch):
    monkeypatch.setattr("broker_trio.broker.groups.deleted_keys.KEPT", 1)
    disk = SimDisk(random.Random(1))
    before = load_offsets(disk)
    for group in ("back", "old", "new"):
        before.commit(group, "T", 0, 7)
        before.delete_group(group)
    await before.file.persist_if_dirty()
    after = load_offsets(disk)
    after.commit("back", "T", 0, 1)
    after.stored.deleted.note_all_saved()
    after.stored.forget_old_deletions()
    assert list(after.generations) == ["T@back", "T@new"]
