"""`buffered_count` is the number of units in memory, whatever has changed the buffers."""

import errno
import inspect
import random
import re
from unittest.mock import patch

import pytest

from broker_trio.sim.disk import SimDisk
from broker_trio.store.batches import BatchHead, PackedBatch
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.queues.deletions import Deletions
from broker_trio.store.queues.files import QueueFiles
from broker_trio.store.queues.units import UNIT
from tests.unit.store.queues.dispatching import SIZE, Log, new_queues


class Rig:
    """Two queues with buffered units. B's stay, because without any the count returns to 0."""

    def __init__(self) -> None:
        self.disk = SimDisk(random.Random(1))
        self.queues = new_queues(self.disk)
        self.log = Log()
        self.queues.put_all(self.log.many(2, "B") + self.log.many(3, "A"))

    def put_at(self, offset: int) -> None:
        self.queues.put_all([self.log.append("A")._replace(queue_offset=offset)])

    def hide_units_of_a(self) -> None:
        self.queues.removal.hide_deleted({"A": self.log.end})

    def lose_two_records_of_a(self) -> None:
        unnamed = {"topic": "_", "queue_id": -1, "queue_offset": -1, "sys_flag": 0xC}
        self.queues.put_all([entry._replace(**unnamed) for entry in self.log.many(2, "A")])


async def put_and_put_again(rig):
    rig.log.many(4, "AC")
    rig.queues.put_all(rig.log.entries)


async def put_batch(rig):
    first, last = rig.log.many(2, "A")
    empty = dict.fromkeys(BatchHead._fields, 0)
    head = BatchHead(**empty)._replace(
        topic="A", queue_offset=first.queue_offset, physical_offset=first.physical_offset
    )
    units = b"".join(UNIT.pack(entry.physical_offset, SIZE, 0) for entry in (first, last))
    assert rig.queues.put_batch(PackedBatch(head, rig.log.end, units, b"", [b"", b""], last))


async def put_after_lost_messages(rig):
    rig.lose_two_records_of_a()
    rig.queues.put_all(rig.log.many(1, "A"))


async def put_at_offset_0_again(rig):
    rig.put_at(0)


async def put_ahead_of_hidden_units(rig):
    rig.hide_units_of_a()
    rig.put_at(7)


async def put_at_offset_0_of_a_deleted_topic(rig):
    await rig.queues.delete_topic("A")
    rig.queues.put_all(rig.log.many(1, "B") + rig.log.many(2, "A"))
    rig.queues.correct_min(rig.log.end)
    rig.put_at(0)


async def start_after_the_last_messages_were_lost(rig):
    rig.log.many(2, "A")
    rig.queues.put_all(rig.log.entries)
    await rig.queues.flush(marks=True)
    del rig.log.entries[5:]
    rig.queues = new_queues(rig.disk)
    rig.queues.load()
    rig.queues.put_all(rig.log.from_(rig.queues.recover(rig.log.end, rig.log.check)))
    rig.lose_two_records_of_a()
    rig.queues.correct_min(0)
    assert rig.queues.max_offset("A", 0) == 5


async def continue_ahead_of_hidden_units(rig):
    rig.hide_units_of_a()
    assert rig.queues.continue_at("A", 0, 7)


async def begin_ahead_of_hidden_units(rig):
    rig.hide_units_of_a()
    rig.queues.begin_empty_queue_at(rig.queues.get("A", 0), 7)


async def remove_dead_queue(rig):
    rig.queues.removal.apply_deletions(Deletions(floors={"A": {0: rig.log.end}}))
    assert rig.queues.get("A", 0) is None


async def delete_topic_that_gets_a_message_meanwhile(rig):
    replace = rig.disk.replace

    async def put_and_replace(*arguments):
        rig.queues.put_all(rig.log.many(2, "AB"))
        await replace(*arguments)

    with patch.object(rig.disk, "replace", put_and_replace):
        await rig.queues.delete_topic("A")


async def truncate(rig):
    rig.queues.truncate(3 * SIZE)


async def hide(rig):
    rig.queues.hide(3 * SIZE)


async def write_one_of_two_files(rig):
    rig.queues.put_all(rig.log.many(10, "B"))
    write = QueueFiles.write

    def write_first_file(files, offset, units):
        if offset:
            raise OSError(errno.ENOSPC, "full")
        return write(files, offset, units)

    with patch.object(QueueFiles, "write", write_first_file), pytest.raises(OSError, match="full"):
        rig.queues.write_out()


OPERATIONS = [
    put_and_put_again,
    put_batch,
    put_after_lost_messages,
    put_at_offset_0_again,
    put_ahead_of_hidden_units,
    put_at_offset_0_of_a_deleted_topic,
    start_after_the_last_messages_were_lost,
    continue_ahead_of_hidden_units,
    begin_ahead_of_hidden_units,
    remove_dead_queue,
    delete_topic_that_gets_a_message_meanwhile,
    truncate,
    hide,
    write_one_of_two_files,
]
BUFFER_CHANGERS = [
    name
    for name, method in inspect.getmembers(ConsumeQueue, inspect.isfunction)
    if re.search(r"self\.buffer \+?= |del self\.buffer", inspect.getsource(method))
]


@pytest.mark.parametrize("operation", OPERATIONS)
async def test_count_is_that_of_the_buffered_units(autojump_clock, operation):
    rig = Rig()
    await operation(rig)
    units = sum(queue.max_offset - queue.written_offset for queue in rig.queues)
    assert rig.queues.buffered_count == units > 0
    rig.queues.write_out()
    assert not any(queue.buffer for queue in rig.queues)
    assert rig.queues.buffered_count == 0


async def test_no_queue_is_dirty_after_a_flush(autojump_clock):
    queues = Rig().queues
    assert queues.unflushed_count == 2
    await queues.flush()
    assert queues.unflushed_count == 0


@pytest.mark.parametrize("name", BUFFER_CHANGERS)
async def test_operations_reach_each_method_that_changes_a_buffer(autojump_clock, name):
    method = getattr(ConsumeQueue, name)
    with patch.object(ConsumeQueue, name, autospec=True, side_effect=method) as spy:
        for operation in OPERATIONS:
            await operation(Rig())
            if spy.called:
                break
    assert spy.called
