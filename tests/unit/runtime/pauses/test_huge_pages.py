"""Only memory that is in use moves into huge pages."""

import sys

import pytest

from broker_trio.runtime.host import read_file
from broker_trio.runtime.pauses.huge_pages import MAPPINGS_PATH, find_dense_ranges


def mapping(line, resident_kib):
    return f"{line}\nSize: 8192 kB\nKernelPageSize: 4 kB\nRss:   {resident_kib} kB\nPss: 0 kB\n"


def test_files_and_sparse_stacks_stay_in_small_pages():
    mappings = [
        mapping("00400000-00c00000 rw-p 00000000 fe:00 12      /usr/bin/python3", 8_000),
        mapping("01000000-01800000 rw-p 00000000 00:00 0       [heap]", 8_000),
        mapping("7f0000000000-7f0000800000 rw-p 00000000 00:00 0 ", 16),
        mapping("7f0001000000-7f0001800000 rw-p 00000000 00:00 0 ", 7_000),
        mapping("7f0002000000-7f0002800000 ---p 00000000 00:00 0 ", 8_000),
    ]
    assert find_dense_ranges("".join(mappings).encode()) == [
        range(0x1000000, 0x1800000),
        range(0x7F0001000000, 0x7F0001800000),
    ]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has these mappings")
def test_mappings_of_this_kernel_are_understood():
    assert find_dense_ranges(read_file(MAPPINGS_PATH))
