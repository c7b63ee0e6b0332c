"""Checks that the header, the slots and the chains of one index file agree, from the device.

The scrubber calls this for a running store, and `find_index_damage` checks a stopped one.
`@compiled` replaces a function with its C version, if that is built.

Following each chain would take a read for each item. But the steps of a whole chain add up to the
number in its slot: the chain 91 → 40 → 7 → 0 has the steps 51 + 33 + 7 = 91. So two sums over the
file must be equal:

    Σ (slot + 1) × value   over the slots  =  Σ (slot + 1) × (number − previous)   over the items
"""

from contextlib import closing
from itertools import count
from operator import mul
from typing import Final

from broker_trio.native import compiled
from broker_trio.runtime.seams import Disk
from broker_trio.store.config import StoreConfig
from broker_trio.store.index.damage import IndexDamagedError
from broker_trio.store.index.file import (
    HEADER_BYTES,
    INDEX_DIRECTORY,
    ITEM,
    ITEM_BYTES,
    SLOT,
    IndexFile,
    IndexHeader,
    decode_index_header,
)
from broker_trio.store.index.slots import unpacked
from broker_trio.store.integrity.checks import ScrubPace
from broker_trio.store.open_files import OpenFiles
from broker_trio.wire.integrity import DamageFinding

SUM_MODULUS: Final = 1 << 64
INVALID: Final = -1
ITEMS_AT_ONCE: Final = 16_384
SLOTS_AT_ONCE: Final = 65_536


@compiled()
def sum_slots(values: bytes, first_slot: int) -> int:
    """Return the sum over these slots: the left side of the module's equation."""
    total: int = sum(map(mul, count(first_slot + 1), unpacked(values)))
    return total % SUM_MODULUS


@compiled()
def sum_links(items: bytes, first_number: int, slots: int, position: int) -> int:
    """Return the sum over these items: the right side of the module's equation.

    Returns `INVALID` for a negative hash, or unless their offsets ascend from `position` on.
    """
    total = 0
    for number, item in enumerate(ITEM.iter_unpack(items), first_number):
        key_hash, next_position, _, previous = item
        if key_hash < 0 or next_position < position:
            return INVALID
        position = next_position
        total += (key_hash % slots + 1) * (number - previous)
    return total % SUM_MODULUS


async def read_slot_sum(file: IndexFile, slots: int) -> int:
    """Check the header and return the left sum. No flush may run. Raises `IndexDamagedError`."""
    if decode_index_header(await file.read_device(0, HEADER_BYTES)) != file.applied:
        raise IndexDamagedError(file.path, "the header is not the one that was written")
    total = 0
    for first in range(0, slots, SLOTS_AT_ONCE):
        size = min(SLOTS_AT_ONCE, slots - first) * SLOT.size
        total += sum_slots(await file.read_device(HEADER_BYTES + first * SLOT.size, size), first)
    return total % SUM_MODULUS


async def check_chains(
    file: IndexFile, header: IndexHeader, *, slots: int, slot_sum: int, pace: ScrubPace
) -> None:
    """Compare the items that this header counts with the left sum. Raises `IndexDamagedError`."""
    total = 0
    position = header.begin_physical
    for first in range(1, header.item_count, ITEMS_AT_ONCE):
        items = await file.read_device_items(first, min(ITEMS_AT_ONCE, header.item_count - first))
        part = sum_links(items, first, slots, position)
        _, position, _, _ = ITEM.unpack(items[-ITEM_BYTES:])
        if part == INVALID or position > header.end_physical:
            raise IndexDamagedError(file.path, f"an item from number {first} on is invalid")
        total += part
        await pace.spend(len(items))
    if total % SUM_MODULUS != slot_sum:
        raise IndexDamagedError(file.path, "the slots do not match the items")


async def find_index_damage(
    disk: Disk, config: StoreConfig, pace: ScrubPace
) -> list[DamageFinding]:
    """Check each file of a store that was stopped cleanly, and change nothing. Raises `OSError`."""
    findings = []
    slots = config.index_slots
    for name in disk.list(INDEX_DIRECTORY):
        with closing(OpenFiles(disk)) as opened:
            file = IndexFile(opened, name, slots, config.index_items)
            try:
                file.load_header()
                file.check_ends()
                slot_sum = await read_slot_sum(file, slots)
                await check_chains(file, file.header, slots=slots, slot_sum=slot_sum, pace=pace)
            except IndexDamagedError as damage:
                problem = damage.cause.problem
                findings.append(DamageFinding(outcome="damaged", path=file.path, problem=problem))
    return findings
