"""What it costs to write a large table: its changes, and never its size."""

import itertools
import random

import pytest
import trio

from broker_trio.broker.tables.entry_texts import BLOCK, PIECES_MAX, SLICE, Printed
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.runtime.slices import at_once
from tests.unit.broker.fakes import Tables, make_offsets
from tests.unit.wire.whole import (
    encode_consumer_offsets_file,
    encode_groups_file,
    encode_topics_file,
)

TOPICS = 1_000


async def test_new_topic_encodes_only_its_own_entry(autojump_clock):
    topics = Tables().load().topics
    topics.put_many(TopicConfig(f"T{number}") for number in range(TOPICS))
    await topics.file.persist_if_dirty()
    before = topics._printed.printed
    topics.put(TopicConfig("one-more"))
    await topics.file.persist_if_dirty()
    assert topics._printed.printed - before == 1


async def test_others_have_their_turn_while_a_table_is_printed(autojump_clock):
    """No step of a first write prints more than a slice and what is left over."""
    topics = Tables().load().topics
    topics.put_many(TopicConfig(f"T{number}") for number in range(TOPICS))
    steps = [0]

    async def watch():
        while steps[-1] < len(topics.table):
            await trio.lowlevel.checkpoint()
            steps.append(topics._printed.printed)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        nursery.start_soon(topics.file.persist_if_dirty)
    printed = [after - before for before, after in itertools.pairwise(steps)]
    assert sum(printed) == len(topics.table)
    assert max(printed) <= 2 * SLICE


def table_of(count):
    """`count` entries, and their printer."""
    table = {f"T{number}": number for number in range(count)}
    printed = Printed(table, lambda name, value: f"{name}={value}".encode())
    printed.changed.update(table)
    return table, printed


def whole(table):
    return ",".join(f"{name}={value}" for name, value in table.items()).encode()


def test_a_slice_prints_only_so_many():
    """What comes meanwhile is printed with the last step, and nothing twice."""
    table, printed = table_of(10 * SLICE)
    counts = [printed.printed for _ in printed.catch_up()]
    assert counts[:10] == [number * SLICE for number in range(1, 11)]
    assert len(counts) == 10 + 10 * SLICE // BLOCK
    table["late"] = 7
    printed.changed.add("late")
    assert b"".join(printed.text()) == whole(table)
    assert printed.printed == len(table)


@pytest.mark.parametrize("change", ["put", "delete", "add"])
def test_changes_between_two_slices_are_in_the_text(change):
    """Whatever slice they come after."""
    slices = 3 + 3 * SLICE // BLOCK + 1
    for moment in range(slices):
        table, printed = table_of(3 * SLICE)
        for number, _ in enumerate(printed.catch_up()):
            if number == moment:
                if change == "delete":
                    del table["T5"]
                else:
                    table["T5" if change == "put" else "late"] = -1
                printed.changed.add("late" if change == "add" else "T5")
        assert b"".join(printed.text()) == whole(table)


def test_one_new_entry_joins_nothing():
    """It stands behind the others as a piece of its own, until there are too many of them."""
    table, printed = table_of(5)
    joined, again = printed.text()[0], 0
    for number in range(5, 2 * PIECES_MAX):
        table[f"T{number}"] = number
        printed.changed.add(f"T{number}")
        pieces = printed.text()
        assert len(pieces) <= PIECES_MAX + 2
        assert b"".join(pieces) == whole(table)
        again += pieces[0] is not joined
        joined = pieces[0]
    assert again == 3  # each adds its comma and itself


def test_files_show_the_tables_after_any_changes():
    """Whatever was made, changed, removed and made again: as if printed whole at that moment."""
    tables, entropy = Tables().load(), random.Random(7)
    topics, groups = tables.topics, tables.groups
    offsets = make_offsets(tables.disk, tables.clock)
    for step in range(250):
        name, nums = f"n{entropy.randrange(12)}", entropy.randint(1, 9)
        match entropy.randrange(9):
            case 0 | 1:
                topics.put(TopicConfig(name, read_queue_nums=nums))
            case 2:
                topics.delete(name)
            case 3:
                groups.put(SubscriptionGroupConfig(name, retry_max_times=nums))
            case 4:
                groups.delete(name)
            case 5:
                offsets.delete_topic(name)
            case 6:
                offsets.reset("g", name, nums, step)
            case _:
                offsets.commit("g", name, nums, step)
        if step % 50 == 0:
            at_once(topics._printed.catch_up())
        assert encode_topics_file(topics.data_version, topics.table) == b"".join(topics._encode())
        expected = encode_groups_file(groups.data_version, groups.table, groups.forbidden)
        assert expected == b"".join(groups._encode())
        text = b"".join(offsets.stored._encode())
        counts = offsets.generations or None
        tallies = {key: offsets.tallies_text(key) for key in offsets.table}
        assert text == encode_consumer_offsets_file(
            offsets.stored.data_version, offsets.table, None, counts, tallies
        )
