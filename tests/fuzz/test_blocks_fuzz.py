"""The C functions that read blocks of the log or the index agree with Python on every mutant."""

import random

from broker_trio import native
from broker_trio.store.checksums.pages import sum_sectors
from broker_trio.store.entry import find_newest_ms
from broker_trio.store.index.file import ITEM, link_rows
from broker_trio.store.index.file_check import sum_links, sum_slots
from broker_trio.store.index.key_check import are_items_of
from broker_trio.store.index.rows import ROW, rows_of
from broker_trio.store.log.scan import read_entries
from broker_trio.store.queues.adding import note_next_offsets
from broker_trio.wire.records.record import record_parts
from broker_trio.wire.replication import sum_frame
from tests.fuzz.mutate import NASTY, mutate
from tests.native import comparing
from tests.native.comparing import hosts, same
from tests.seeds import short_and_long

pytestmark = comparing.pytestmark
PROPERTIES = [b"TAGS\x01a\x02KEYS\x01k l\x02UNIQ_KEY\x017F", "DELAY\x012\x02TAGS\x01é".encode()]
TOPICS = ("Aa", "BB", "SCHEDULE_TOPIC_XXXX", "Bücher", "t" * 200)  # The first two have one hash.
EDGES = (0, 1, -1, 1_700_000_000_000, 2**63 - 1, -(2**63))


def overwrite(rng, data):
    """Keep the length, so that what follows the change is still in its place."""
    piece = rng.choice(NASTY)
    at = rng.randrange(len(data) - len(piece) + 1)
    return data[:at] + piece + data[at + len(piece) :]


def draw_records(rng):
    """Their lengths and checksums are right, whatever their fields have."""
    data = b""
    for _ in range(3):
        sys_flag = rng.choice((0, 0, 0x4, 0xC, 0x10, 0x30))
        born_host, store_host = hosts(sys_flag)
        parts = record_parts(
            topic=rng.choice(TOPICS),
            queue_id=rng.choice((0, 1, -1, -(2**31))),
            queue_offset=rng.choice(EDGES),
            physical_offset=len(data),
            flag=0,
            sys_flag=sys_flag,
            born_timestamp_ms=0,
            born_host=born_host,
            store_timestamp_ms=rng.choice(EDGES),
            store_host=store_host,
            reconsume_times=0,
            prepared_transaction_offset=0,
            body=rng.randbytes(rng.randrange(100)),
            properties=mutate(rng, rng.choice(PROPERTIES), PROPERTIES),
        )
        data += b"".join(parts)
    return data


@short_and_long(1, 100, 1_500)
def test_block_of_the_log_is_read_alike(seed, rounds):
    rng = random.Random(seed)
    counts = set()
    for _ in range(rounds):
        data = draw_records(rng)
        data = rng.choice((overwrite(rng, data), mutate(rng, data, [data])))
        same(sum_sectors, data)
        same(sum_frame, data)
        entries = same(read_entries, data, 0, rng.choice((True, False)))
        same(find_newest_ms, entries, 0)
        same(rows_of, entries)
        found = {}
        wanted = {}
        note_next_offsets(entries, found)
        native.REFERENCES[note_next_offsets](entries, wanted)
        assert found == wanted
        counts.add(len(entries))
    assert counts == {0, 1, 2, 3}


@short_and_long(1, 100, 3_000)
def test_block_of_the_index_is_judged_alike(seed, rounds):
    rng = random.Random(seed)
    verdicts = set()
    for _ in range(rounds):
        rows = b"".join(ROW.pack(rng.randrange(2**31), at, rng.choice(EDGES)) for at in range(4))
        begin_ms = rng.choice(EDGES)
        items, _ = link_rows([None], 7, rows, 1, begin_ms)
        items = rng.choice((overwrite(rng, items), mutate(rng, items, [rows])))
        items = items[: len(items) - len(items) % ITEM.size]  # The callers read whole items.
        verdicts.add(same(are_items_of, rows, items, begin_ms))
        same(sum_links, items, rng.randrange(2**31), 5_000_000, rng.choice(EDGES))
        same(sum_slots, items, rng.randrange(5_000_000))
    assert verdicts == {True, False}
