"""Chooses the content with which a start replaces a damaged or deleted table.

A starting broker takes the first of these that it can get.

    the file with its flipped bit corrected
    else the other replica's table or the own `.bak`, whichever has seen more changes
    else nothing: `MetadataFile.load` then starts empty or refuses

start_files.py calls `LostTables.find_copy` for each table that is lost.

A master sends its tables to its slave, so a start with a stale table would spoil the good copy.
That is why the start waits for the other replica. It waits only for a limited time if using `.bak`
would merely repeat deliveries, or if the other replica was not in sync anyway.
"""

from typing import Final, NamedTuple, final

import structlog
import trio

from broker_trio.broker.integrity.other_replica import OtherReplica
from broker_trio.broker.produce import delays
from broker_trio.broker.tables import returned_runs
from broker_trio.broker.tables.catalogue import TABLE_RANKS, TABLES, TableRepair
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.pair import DurableState
from broker_trio.store import snapshot
from broker_trio.store.integrity.peer import PeerUnavailableError
from broker_trio.store.integrity.repair import ACCEPTED_AFTER_S
from broker_trio.store.recovery.damage import wait_for_peer
from broker_trio.store.replica import NO_BOUND
from broker_trio.store.store import Store

NOTHING_DELIVERED: Final = {
    delays.PATH: b"{}",
    returned_runs.PATH: snapshot.encode(returned_runs.SavedRuns({})),
}
"""The empty content of the tables that count deliveries into the commit log."""

log = structlog.get_logger()


class TableCopy(NamedTuple):
    """A replacement for a table, and a description of where it came from.

    Beyond the commit-log offset `valid_to` the two replicas' logs may differ, so offsets in `data`
    that lie further on may refer to other messages.
    """

    data: bytes
    origin: str
    valid_to: int = NO_BOUND


@final
class LostTables:
    """Finds copies for one start, after the recovery. `state` is None outside a pair."""

    def __init__(self, store: Store, peer: OtherReplica, state: DurableState | None) -> None:
        self._store = store
        self._peer = peer
        self._state = state
        self._patient_until = trio.current_time() + ACCEPTED_AFTER_S

    async def find_copy(self, path: str, problem: str, backup: bytes | None) -> TableCopy | None:
        copies = []
        # A learner's table may be older than the other member's, so each replica is asked.
        for address in self._peer.list_addresses():
            has_backup = backup is not None
            fetched = await self._wait_for_copy(address, path, problem, has_backup=has_backup)
            if fetched is not None:
                copies.append(fetched)  # `max` takes the first of equals.
        self._store.progress.obstacle = ""
        if backup is not None:
            copies.append(TableCopy(backup, "its previous version, from .bak"))
        # `TABLE_RANKS` decodes a copy and returns a key by which the newer one sorts higher.
        return max(copies, key=lambda copy: TABLE_RANKS[path](copy.data), default=None)

    async def _wait_for_copy(
        self, address: str, path: str, problem: str, *, has_backup: bool
    ) -> TableCopy | None:
        """Fetch the table from the other replica, and wait while that is unreachable.

        None means that there is no pair, that the other replica has no usable copy, or that the
        wait is over. It lasts `ACCEPTED_AFTER_S` for all tables together. Unless the operator
        accepts damage, it has no limit in these cases, by the table's `TableRepair`:

            `WAITS`               there is no `.bak`, or both replicas were in sync
            `WAITS_WITHOUT_BAK`   there is no `.bak`
            `WAITS_BRIEFLY`       never
        """
        if self._state is None:
            return None
        repair = TABLES[path].repair
        if has_backup:
            is_needed = repair is TableRepair.WAITS and len(self._state.established.members) > 1
        else:
            is_needed = repair is not TableRepair.WAITS_BRIEFLY
        must_wait = is_needed and not self._store.integrity.repair.accept_damage
        while True:
            try:
                return await self._fetch_copy(address, path, has_backup=has_backup)
            except RemoteProtocolError as error:
                log.warning("metadata.not_fetched", path=path, problem=str(error))
                return None
            except PeerUnavailableError as error:
                if not must_wait and trio.current_time() >= self._patient_until:
                    return None
                await wait_for_peer(self._store.progress, path, f"{problem}, and {error}")

    async def _fetch_copy(self, address: str, path: str, *, has_backup: bool) -> TableCopy | None:
        """Return the other replica's table, or None if it has none that fits this log."""
        data = await self._peer.fetch_file_from(address, path)
        if data is None:
            return None
        TABLE_RANKS[path](data)  # This raises unless it decodes.
        own_end = self._store.log.max_offset
        ends = await self._peer.fetch_log_ends(address, own_end)
        if own_end and not ends.common:
            return None  # The logs share nothing: that replica has a new store, with empty tables.
        if path in NOTHING_DELIVERED and ends.other > ends.common:
            # The table counts deliveries into the log, and the other log has records that this one
            # lacks. That copy could skip deliveries here, so `.bak` or an empty table is used. If
            # this replica becomes the slave, it gets the other's log and table anyway.
            empty = TableCopy(NOTHING_DELIVERED[path], "an empty one, so deliveries may repeat")
            return None if has_backup else empty
        return TableCopy(data, "the other replica's copy", ends.common)
