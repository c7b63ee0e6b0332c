"""A schedule deletes only its own oldest backups, and only once enough good ones are newer."""

from pathlib import Path

import pytest

from broker_trio.ops.backup.directory.schedule import BackupSeries
from broker_trio.ops.errors import Failure


def open_series(copied, **names):
    parent = copied.root.parent / "new/backups"
    return BackupSeries(parent, copied.source._replace(**names), copied.warnings.append)


def add(copied, keep=9, **names):
    copied.clock.advance(1)
    return Path(open_series(copied, **names).add(copied, keep).directory)


def test_directory_is_private_durable_and_has_no_failed_backup(copied):
    assert open_series(copied).list_scheduled() == ([], [])
    first = add(copied)
    assert (first.name, first.parent.stat().st_mode & 0o777) == ("b-20231114T221321Z", 0o700)
    assert copied.synced[-1][0] == "backups"
    copied.usage.free = 0
    with pytest.raises(Failure):
        add(copied, keep=1)
    assert list(first.parent.iterdir()) == [first]


def test_manual_renamed_and_foreign_backups_stay(copied):
    staying = [add(copied, keep=None), add(copied, cluster="other"), add(copied, broker="other")]
    renamed = add(copied)
    staying.append(renamed.rename(renamed.with_name(f"kept-{renamed.name}")))
    own = [add(copied, keep) for keep in (9, 9, 9, 9, 2)]
    assert sorted(renamed.parent.iterdir()) == sorted(staying + own[-2:])


def test_unreadable_backup_goes_only_behind_enough_good_ones_of_its_schedule(copied):
    staying = [add(copied, keep=None), add(copied, cluster="other"), add(copied, broker="other")]
    older, good, newer = (add(copied) for _ in range(3))
    for path in (*staying, older, newer):
        (path / "manifest.json").write_bytes(b"damaged")
    second = add(copied, keep=3)
    assert older.exists()
    last = add(copied, keep=3)
    assert sorted(last.parent.iterdir()) == sorted([*staying, good, newer, second, last])
    assert copied.warnings[-1].startswith(str(staying[0]))
