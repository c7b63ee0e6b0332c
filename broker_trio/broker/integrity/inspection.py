"""Finds damage in the small files of a store that is not running, and changes nothing.

A starting broker inspects the small files before it repairs them (start_files.py). The tools that
verify a stopped store or a backup call `check_small_files`.

`TABLE_RANKS` maps the path of each table to a function that decodes it. A `CheckedContent` has a
file's good `data` (None if unusable), its `problem` if any, and whether a checksum covers it
(`is_protected`). store/snapshot.py has the format of the state files in CBOR.
"""

from collections.abc import Collection
from typing import Final

from broker_trio.access import table_file as accounts
from broker_trio.broker.failover.memory import MEMORY_PATH
from broker_trio.broker.pair.confirmed import CONFIRMED_PATH
from broker_trio.broker.tables.catalogue import TABLE_RANKS
from broker_trio.broker.tables.table_checksum import FLIPPED, CheckedContent
from broker_trio.broker.tables.table_file import read_table
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot
from broker_trio.store.integrity.findings import INTEGRITY_PATH, IntegrityState
from broker_trio.store.integrity.segment_files import DELETED
from broker_trio.store.queues.delay_levels import DELAY_LEVELS_PATH
from broker_trio.store.queues.deletions import DELETIONS_PATH
from broker_trio.store.recovery import checkpoint
from broker_trio.store.recovery.checkpoint import CHECKPOINT_PATH
from broker_trio.store.recovery.watermarks import WATERMARKS_PATH
from broker_trio.wire.integrity import DamageFinding

PERMANENT_PATHS: Final = frozenset(
    {
        *TABLE_RANKS,
        CHECKPOINT_PATH,
        CONFIRMED_PATH,
        DELAY_LEVELS_PATH,
        DELETIONS_PATH,
        MEMORY_PATH,
        WATERMARKS_PATH,
    }
)
"""No broker removes these files once it has written them."""
UNREADABLE: Final = "the file is damaged or unreadable"


def check_small_files(disk: Disk) -> list[DamageFinding]:
    """Return the damage in the small files of a stopped store or a backup. Raises `OSError`."""
    state = snapshot.load(disk, INTEGRITY_PATH, IntegrityState) or IntegrityState()
    return [
        DamageFinding(outcome="damaged", path=path, problem=content.problem)
        for path, content in inspect_small_files(disk, state.small_files).items()
        if content.problem
    ]


def inspect_small_files(disk: Disk, expected: Collection[str]) -> dict[str, CheckedContent]:
    """Return the content of the files that exist or should exist, by path. Raises `OSError`."""
    # Any other path in the saved list would count as damaged, and a start would remove its file.
    known = [path for path in expected if path in PERMANENT_PATHS]
    found = dict.fromkeys(known, CheckedContent(None, DELETED))
    for table in TABLE_RANKS:
        backup = table + ".bak"
        if disk.exists(backup):
            found[table] = CheckedContent(None, DELETED)
        for path in filter(disk.exists, (table, backup)):
            found[path] = _inspect_table(disk, path)
    own_paths = [f"broker_trio/{name}" for name in disk.list("broker_trio")]
    for path in (*own_paths, accounts.PATH):
        if path.endswith(".cbor") and path not in TABLE_RANKS and disk.exists(path):
            found[path] = _inspect_snapshot(disk, path)
    if disk.exists(CHECKPOINT_PATH):
        found[CHECKPOINT_PATH] = _inspect_checkpoint(disk)
    return found


def _inspect_table(disk: Disk, path: str) -> CheckedContent:
    content = read_table(disk, path)
    if content.data is not None and not content.is_protected:
        try:
            TABLE_RANKS[path.removesuffix(".bak")](content.data)
        except RemoteProtocolError:
            return CheckedContent(None, "the file does not decode")
    return content


def _inspect_snapshot(disk: Disk, path: str) -> CheckedContent:
    if disk.stat(path).size <= snapshot.SNAPSHOT_BYTES_MAX:
        data = snapshot.read_or_empty(disk, path)
        if snapshot.extract_payload(data) is not None:
            return CheckedContent(data, is_protected=True)
    return CheckedContent(None, UNREADABLE)


def _inspect_checkpoint(disk: Disk) -> CheckedContent:
    data = snapshot.read_or_empty(disk, CHECKPOINT_PATH)
    if checkpoint.decode_checkpoint(data) is None:
        return CheckedContent(None, UNREADABLE)
    corrected = checkpoint.correct_flipped_bit(data)
    return CheckedContent(corrected, "" if corrected == data else FLIPPED)
