"""Stores are one family if backups link them, and rivals if they have existed at the same time."""

import pytest
from msgspec.structs import replace

from broker_trio.broker.pair.state_file import COPY_PATH, STATE_PATH
from broker_trio.model.pair import NO_EPOCH_RECORD, DurableState, Epoch, EpochStart
from broker_trio.ops.backup.directory import origins
from broker_trio.ops.backup.manifest import BackupManifest, BackupOrigin
from broker_trio.ops.backup.reading import BackupEntry
from broker_trio.ops.errors import SafetyRefusal
from tests.unit.ops.backup.store_files import STORE_ID


def group(*backups):
    """Each backup is its stores, as letters, the time of their creation, and its own time."""
    found = {}
    for stores, created_ms, time_ms in backups:
        entry = BackupEntry(broker="b", name=f"at{time_ms}", time_ms=time_ms, begin=0, end=0)
        found[entry] = BackupOrigin(list(stores), created_ms)
    return origins.list_families(found)


def test_backup_joins_all_families_that_share_a_store_with_it():
    families = group(
        ("a", 1, 10), ("b", 2, 20), ("ab", 3, 30), ("", 4, 40), ("c", 0, 50), ("d", 99, 60),
        ("d", 99, 70),
    )  # fmt: skip
    assert [(one.created_ms, one.last_seen_ms, one.describe_backups()) for one in families] == [
        (1, 30, "at30 and 2 more"),
        (50, 50, "at50"),
        (60, 70, "at70 and 1 more"),
    ]


def test_store_is_a_successor_only_if_it_was_created_after_the_last_backup():
    old, new = group(("a", 1, 10), ("b", 10, 20))
    for families in ([old, new], [new, old]):
        origins.require_one_cluster(families, cluster="c", broker="b")
    with pytest.raises(SafetyRefusal):
        origins.require_one_cluster(group(("a", 1, 10), ("b", 9, 20)), cluster="c", broker="b")
    for created_ms, relations in ((9, ([old], [])), (10, ([], [old]))):
        assert origins.relate_families([old], BackupOrigin(["b"], created_ms), 20)[1:] == relations


def test_origin_names_every_store_that_has_had_the_log():
    state = DurableState(
        store_id="own",
        established=replace(NO_EPOCH_RECORD, members=("peer", "")),
        epochs=(EpochStart(Epoch(1, "former"), 0),),
    )
    assert origins.build_origin(state, 7).stores == ["created-7", "former", "own", "peer"]
    old = BackupManifest(1, "c", "b", 0, 0, 0, [])
    assert origins.find_origin(old) == origins.build_origin(None, 0) == BackupOrigin([], 0)
    assert origins.find_origin(replace(old, store_id="s", epoch=(1, "m"))).stores == ["m", "s"]


def test_origin_is_read_from_the_copy_of_a_lost_state_file(copied):
    (copied.root / STATE_PATH).rename(copied.root / COPY_PATH)
    assert origins.read_origin(copied.source.disk).stores == [STORE_ID]
