"""Makes every file system look like a large disk that other files have nearly filled."""

import inspect
import os
from contextlib import suppress
from pathlib import Path

import pytest

FREE_BYTES = 300 << 20


def report_nearly_full(_path: str, total_bytes: int, free_bytes: int) -> os.statvfs_result:
    total, free, inodes = total_bytes // 4_096, free_bytes // 4_096, 1_000_000
    return os.statvfs_result((4_096, 4_096, total, free, free, inodes, inodes, inodes, 0, 255))


def fill_disks(patch: pytest.MonkeyPatch, directory: Path, total_bytes: int) -> None:
    """Leave `FREE_BYTES` free, for this process and for the Python processes that it starts."""
    patch.setattr(os, "statvfs", lambda path: report_nearly_full(path, total_bytes, FREE_BYTES))
    directory.mkdir()
    (directory / "sitecustomize.py").write_text(
        f"import os\n{inspect.getsource(report_nearly_full)}\n"
        f"os.statvfs = lambda path: report_nearly_full(path, {total_bytes}, {FREE_BYTES})\n"
    )
    patch.setenv("PYTHONPATH", str(directory), prepend=os.pathsep)


def count_allocated_bytes(directory: Path) -> int:
    """No write fails on such a disk, so a test compares this with `FREE_BYTES`."""
    total = 0
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):  # A running server has just renamed its temporary file.
            total += path.lstat().st_blocks * 512
    return total
