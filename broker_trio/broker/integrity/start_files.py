"""Repairs the small files at a start, and offers the tables to the other replica.

The steps of a start are these; the ones in parentheses happen elsewhere:

    inspect ─▶ (the store recovers) ─▶ pair.cbor ─▶ tables ─▶ the rest ─▶ (the store's tasks start)

The state file `pair.cbor` says whether this broker is the master or the slave of its pair. `peer`
is the other replica. `TABLE_RANKS` has the paths of all tables. `BrokerApp` calls the methods of
`StartFiles` in the order in which they stand here.

A repair may wait for the other replica, and all such waiting happens before retention runs. A
table's replacement stays in memory until the broker saves its tables, so an interrupted start finds
the same damage again.
"""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Final, final

from broker_trio.access import table_file as accounts
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.integrity.inspection import PERMANENT_PATHS, UNREADABLE, inspect_small_files
from broker_trio.broker.integrity.lost_state import is_irreplaceable_master, remove_stale_copy
from broker_trio.broker.integrity.lost_tables import LostTables, TableCopy
from broker_trio.broker.integrity.other_replica import OtherReplica
from broker_trio.broker.integrity.remembering_disk import RememberedFile, RememberingDisk
from broker_trio.broker.integrity.source import RepairSource
from broker_trio.broker.pair import state_file
from broker_trio.broker.pair.state_file import STATE_PATH
from broker_trio.broker.tables import groups, topics
from broker_trio.broker.tables.catalogue import TABLE_RANKS
from broker_trio.broker.tables.table_checksum import CheckedContent
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.errors import StoreFailed
from broker_trio.model.pair import DurableState
from broker_trio.remoting.client import RemotingClient
from broker_trio.runtime.seams import Entropy
from broker_trio.store import snapshot
from broker_trio.store.integrity.findings import KEPT_BYTES_MAX
from broker_trio.store.integrity.segment_files import DELETED
from broker_trio.store.queues.deletions import DELETIONS_PATH
from broker_trio.store.replica import NO_BOUND
from broker_trio.store.store import Store
from broker_trio.wire.integrity import DamageFinding, FindingOutcome

FOLLOWER_PATH: Final = "broker_trio/classic.cbor"
"""Never removed if damaged: without it a promoted broker would follow Apache's master again."""


@final
class StartFiles:
    """Inspects and repairs the tables and state files during one start."""

    def __init__(
        self,
        *,
        disk: RememberingDisk,
        store: Store,
        peer: OtherReplica,
        source: RepairSource,
        client: RemotingClient,
        entropy: Entropy,
        config: BrokerConfig,
    ) -> None:
        self._disk = disk
        self._store = store
        self._findings = store.findings
        self._peer = peer
        self._source = source
        self._client = client
        self._entropy = entropy
        self._config = config
        self._found: dict[str, CheckedContent] = {}
        self._damaged_bytes: dict[str, bytes] = {}
        self._copies: dict[str, TableCopy | None] = {}  # There is an entry for each lost table.

    @asynccontextmanager
    async def surround_recovery(self) -> AsyncIterator[None]:
        """Inspect the files before the store's recovery, and repair them after it.

        The store must be locked. Raises `StoreFailed`.
        """
        is_pair = self._config.replication.is_on
        try:
            await remove_stale_copy(self._disk, is_pair=is_pair)
            self._inspect()
        except OSError as error:
            raise StoreFailed(f"{self._disk.root}: before recovering: {error}") from error
        yield
        try:
            state = await self._repair_state() if is_pair else None
            await self._find_lost_tables(state)
            self._remove_damaged()
        except OSError as error:
            raise StoreFailed(f"{self._disk.root}: after recovering: {error}") from error

    def _inspect(self) -> None:
        disk = self._disk
        self._found = inspect_small_files(disk, self._findings.state.small_files)
        for path, content in self._found.items():
            if content.data is not None and not content.problem:
                disk.files[path] = RememberedFile(
                    (content.data,),
                    is_private=path == accounts.PATH,
                    modified_ms=disk.stat(path).modified_ms if content.is_protected else 0,
                )
            elif disk.exists(path) and disk.stat(path).size <= KEPT_BYTES_MAX:
                self._damaged_bytes[path] = snapshot.read_or_empty(disk, path)
        for path in (*TABLE_RANKS, DELETIONS_PATH):
            self._source.tables[path] = partial(self._read_inspected, path)

    def _find_content(self, path: str) -> CheckedContent:
        return self._found.get(path, CheckedContent(None))

    async def _read_inspected(self, path: str) -> bytes | None:
        return self._find_content(path).data

    async def _read_deletions(self) -> bytes:
        return snapshot.encode(self._store.queues.deletions)

    def _report(self, path: str, outcome: FindingOutcome, remedy: str = "") -> None:
        problem = self._find_content(path).problem or DELETED
        if remedy:
            problem = f"{problem}; {remedy}"
        self._findings.keep(path, 0, self._damaged_bytes.pop(path, b""))
        self._findings.note(DamageFinding(outcome=outcome, path=path, problem=problem))

    # -- after the recovery -----------------------------------------------------------------------

    async def _repair_state(self) -> DurableState | None:
        """Return the state of this replica, or None for a new store."""
        state = state_file.load_state(self._disk)
        if state is not None:
            return state
        copy = state_file.load_copy(self._disk)
        if copy is None:
            return None
        is_deleted = not self._disk.exists(STATE_PATH)
        if not is_deleted or await is_irreplaceable_master(
            copy, store=self._store, peer=self._peer, client=self._client, config=self._config
        ):
            await state_file.save_at_start(self._disk, copy, None)
            self._report(STATE_PATH, "repaired", "it was replaced by its copy")
        else:
            new_id = state_file.new_store_id(self._entropy)
            state = DurableState(store_id=new_id, epochs=copy.epochs, cache=self._disk.cache_life)
            await state_file.save_at_start(self._disk, state, None)
            self._report(STATE_PATH, "rebuilt", "the store has a new id, and keeps its log")
        self._found.pop(STATE_PATH, None)
        return copy

    async def _find_lost_tables(self, state: DurableState | None) -> None:
        if state is not None and self._store.log.max_offset:
            for path in (topics.PATH, groups.PATH):  # They are written before the first message.
                self._found.setdefault(path, CheckedContent(None, DELETED))
        lost_tables = LostTables(self._store, self._peer, state)
        for path in TABLE_RANKS:
            content = self._find_content(path)
            if not content.problem:
                continue
            if content.data is not None:
                self._copies[path] = TableCopy(content.data, "the content that its checksum names")
            else:
                backup = self._find_content(path + ".bak").data
                self._copies[path] = await lost_tables.find_copy(path, content.problem, backup)

    def _remove_damaged(self) -> None:
        """Remove and report the damaged files that the broker rebuilds when they are missing."""
        for path, content in self._found.items():
            is_table = path.removesuffix(".bak") in TABLE_RANKS
            if content.problem and not is_table and path != FOLLOWER_PATH:
                self._report(path, "rebuilt")
                self._remove_unless_saved(path)

    def _remove_unless_saved(self, path: str) -> None:
        if path not in self._disk.files and self._disk.exists(path):
            self._disk.unlink(path)

    # -- loading the tables -----------------------------------------------------------------------

    def supply_tables(self, files: Iterable[MetadataFile]) -> None:
        """Give the lost tables their content, before they are loaded."""
        for file in files:
            copy = self._copies.get(file.path)
            if copy is not None:
                file.replacement = copy.data

    def finish_tables(self, files: Iterable[MetadataFile], offsets: ConsumerOffsets) -> None:
        """Report the repairs and schedule their saves, in the task step that loaded the tables."""
        copy = self._copies.get(offsets.file.path)
        if copy is not None and copy.valid_to != NO_BOUND:
            offsets.clamp(self._store.ends_before(copy.valid_to))
        for file in files:
            self._finish_table(file)
            self._source.tables[file.path] = file.encode_content
        self._source.tables[DELETIONS_PATH] = self._read_deletions
        state = self._findings.state
        state.small_files = [
            path
            for path in state.small_files
            if path in TABLE_RANKS or (path in PERMANENT_PATHS and self._disk.exists(path))
        ]
        self._found.clear()
        self._copies.clear()
        self._damaged_bytes.clear()

    def _finish_table(self, file: MetadataFile) -> None:
        """Report what the start has done to a table and its `.bak`, and schedule a save if needed.

        It is needed if the table was damaged or deleted, if no checksum would reveal damage to it
        yet, or if its `.bak` is damaged. A `.bak` that cannot be corrected is removed.
        """
        path = file.path
        if path in self._copies:
            copy = self._copies[path]
            if copy is None:
                self._report(path, "lost", "there is no usable copy, so the table starts empty")
            else:
                self._report(path, "repaired", f"it was replaced by {copy.origin}")
            file.touch()
        elif path.endswith(".json") and path in self._found and not self._found[path].is_protected:
            file.touch()  # The save adds a checksum.
        backup = self._find_content(path + ".bak")
        if backup.problem:
            self._report(path + ".bak", "rebuilt")
            if backup.data is None:
                self._remove_unless_saved(path + ".bak")
            file.touch()

    def report_accounts(self, file: accounts.AccountFile) -> None:
        """Report a damaged file of accounts, which was set aside before the store was opened."""
        if file.was_damaged:
            problem = f"{UNREADABLE}; the other servers send their copies"
            self._findings.note(
                DamageFinding(outcome="rebuilt", path=accounts.PATH, problem=problem)
            )
