"""Moves the memory of a server that has started into huge pages.

The interpreter's code objects, types and caches lie all over some ten thousand small pages. After
each wake-up the CPU must find them again in the page tables, of which a virtual machine has two
layers. Huge pages save a tenth of a broker's CPU time.

It is done once. Memory that is allocated later stays in small pages, so no request ever waits for
the kernel to compact memory.
"""

import ctypes
import re
from typing import Final

from broker_trio.runtime.host import read_file

MODE_PATH: Final = "/sys/kernel/mm/transparent_hugepage/enabled"
MAPPINGS_PATH: Final = "/proc/self/smaps"
MADV_COLLAPSE: Final = 25  # Linux has it since 6.1.
_ANONYMOUS: Final = re.compile(
    rb"^([0-9a-f]+)-([0-9a-f]+) rw-p 0+ 00:00 0 +(?:\[heap\])?\n(?:.+\n)+?Rss: +(\d+) kB",
    re.MULTILINE,
)


def find_dense_ranges(mappings: bytes) -> list[range]:
    """Return the anonymous mappings that are mostly used. Filling others would waste memory."""
    ranges = []
    for begin, end, resident_kib in _ANONYMOUS.findall(mappings):
        addresses = range(int(begin, 16), int(end, 16))
        if int(resident_kib) << 10 > len(addresses) // 2:
            ranges.append(addresses)
    return ranges


def use_huge_pages() -> None:
    """Move this process's memory into huge pages, unless they are missing or switched off."""
    try:
        if b"[never]" in read_file(MODE_PATH):
            return
        mappings = read_file(MAPPINGS_PATH)
    except OSError:
        return
    madvise = ctypes.CDLL(None).madvise
    for addresses in find_dense_ranges(mappings):
        # The call fails if the kernel is older or has no free huge page. The small pages then stay.
        madvise(ctypes.c_void_p(addresses.start), ctypes.c_size_t(len(addresses)), MADV_COLLAPSE)
