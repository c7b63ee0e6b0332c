"""Fills the key index, and checks that each key is found."""

import trio

from tests.sim.store.store_workload import draft


async def fill(store, numbers=None):
    """Fill three index files. Return the offsets of the records by their keys."""
    sent = {}
    for number in numbers or range(40):
        appended = store.appender.append(draft(f"k{number}", body=b"x" * 150))
        sent[f"k{number}"] = appended.physical_offset
    store.write_out()
    await trio.sleep(0.7)
    return sent


async def check_found(store, sent):
    for key, position in sent.items():
        assert await store.index.query("T", key, 8, 0, 1 << 60) == [position]
