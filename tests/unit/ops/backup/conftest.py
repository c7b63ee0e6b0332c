"""Gives the tests of backups a store to copy, and records their fsyncs."""

import os
import shutil
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from broker_trio.runtime.disk import RealDisk
from tests.unit.ops.backup.store_files import Replica


@pytest.fixture
def copied(tmp_path, monkeypatch):
    """`synced` has the name and the size of each file at its fsync. `usage` is that of any disk."""
    root = tmp_path / "store"
    root.mkdir()
    with closing(RealDisk(str(root), read_only=True)) as disk:
        replica = Replica(root, disk)
        replica.synced, replica.usage = [], SimpleNamespace(total=1_000, free=1 << 40)

        def record(handle):
            path = Path(f"/proc/self/fd/{handle}").resolve()
            replica.synced.append((path.name, path.stat().st_size))

        monkeypatch.setattr(os, "fsync", record)
        monkeypatch.setattr(shutil, "disk_usage", lambda _path: replica.usage)
        yield replica
