"""Loads and saves `broker_trio/pair.cbor`, which holds the store id and records of a replica.

A starting replica calls `open_state`, and replica.py calls `save_state` after each decision. Paths
are relative to the store's directory.

This file cannot be rebuilt. A store without it may lack acknowledged messages, so it gets a new
store id. The file has a checksum, is replaced as a whole, and is fsynced.

A save ends only when `pair_copy.cbor` is equal or deleted, so the copy never lacks an epoch that
was promised to a peer. broker/integrity/lost_state.py says when the copy is used.
"""

from typing import Final

import msgspec
import structlog
import trio

from broker_trio.broker.tables.spare_files import replace_on_any_disk
from broker_trio.model.errors import NO_SPACE, StoreFailed
from broker_trio.model.pair import DurableState, Epoch, EpochStart, StoreId
from broker_trio.runtime.paths import parent_of
from broker_trio.runtime.seams import Disk, Entropy
from broker_trio.store import snapshot
from broker_trio.store.store import Store

STATE_PATH: Final = "broker_trio/pair.cbor"
COPY_PATH: Final = "broker_trio/pair_copy.cbor"
NO_SPACE_RETRY_S: Final = 1.0

log = structlog.get_logger()


def new_store_id(entropy: Entropy) -> StoreId:
    """Return 128 random bits as hex digits."""
    return f"{entropy.getrandbits(128):032x}"


def load_state(disk: Disk) -> DurableState | None:
    """Return the saved state, or None if the file is missing or damaged."""
    return snapshot.load(disk, STATE_PATH, DurableState)


def load_copy(disk: Disk) -> DurableState | None:
    return snapshot.load(disk, COPY_PATH, DurableState)


async def remove_copy(disk: Disk) -> None:
    """Delete the copy of the pair's state, durably. Raises `OSError`."""
    if disk.exists(COPY_PATH):
        disk.unlink(COPY_PATH)
        await disk.sync_directory(parent_of(COPY_PATH))


async def _save_copy(disk: Disk, kept: DurableState) -> None:
    try:
        await snapshot.save(disk, COPY_PATH, kept)
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        await remove_copy(disk)


async def save_state(disk: Disk, kept: DurableState) -> None:
    """Write and fsync the state. Raises `OSError`; a lack of space leaves the old content."""
    await replace_on_any_disk(disk, STATE_PATH, snapshot.encode(kept))
    await _save_copy(disk, kept)


async def open_state(store: Store, disk: Disk, entropy: Entropy, *, early: bool) -> DurableState:
    """Load or create the state, as `at_start` says. Raises `StoreFailed`."""
    assert store.recovered is not None, "the store recovers before anybody asks about records"
    loaded = load_state(disk)
    new_id = new_store_id(entropy)
    end = store.log.max_offset
    clean = store.recovered.clean
    kept = at_start(loaded, new_id, cache=disk.cache_life, log_end=end, early=early, clean=clean)
    if kept != loaded:
        await save_at_start(disk, kept, loaded)
        log.info("pair.store", store_id=kept.store_id, new=loaded is None)
    if kept != load_copy(disk):
        try:
            await _save_copy(disk, kept)
        except OSError as error:
            raise StoreFailed(f"{disk.root}/{COPY_PATH}: {error}") from error
    if loaded is not None and loaded.store_id != kept.store_id:
        log.warning("pair.tail_lost", before=loaded.store_id, now=kept.store_id)
    return kept


async def save_at_start(disk: Disk, kept: DurableState, before: DurableState | None) -> None:
    """Save the result of `at_start` before any peer sees it. Raises `StoreFailed`.

    On a full disk a store with a new id waits for space, because after a clean stop the old file
    would bring the old id back. With an unchanged id the old file suffices: the next start derives
    the same state from it, and any new decision rewrites it.
    """
    has_logged = False
    while True:
        try:
            return await save_state(disk, kept)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise StoreFailed(f"{disk.root}/{STATE_PATH}: {error}") from error
            if before is not None and before.store_id == kept.store_id:
                return None
        if not has_logged:
            log.error("pair.no_space", path=f"{disk.root}/{STATE_PATH}")
            has_logged = True
        await trio.sleep(NO_SPACE_RETRY_S)


def at_start(
    kept: DurableState | None,
    new_id: StoreId,
    *,
    cache: str,
    log_end: int,
    early: bool,
    clean: bool,
) -> DurableState:
    """Return the state to start with. `cache` identifies the page cache, and is "" if unknown.

    If acks are sent before the fsync (`early`) and the host lost its page cache without a clean
    stop, acked messages may be gone. The store then gets a new id, so it no longer counts as in
    sync (failover rule 9).

    `epochs` lists which master wrote which part of the log. A log without a state file, as of a
    former single broker, gets an entry that no other store has, so it never passes for their copy.
    """
    entries: tuple[EpochStart, ...] = ()
    if kept is None:
        if log_end:
            entries = (EpochStart(Epoch(0, new_id), 0),)
        return DurableState(store_id=new_id, epochs=entries, cache=cache)
    if lost_tail(kept, cache=cache, early=early, clean=clean):
        kept = msgspec.structs.replace(kept, store_id=new_id, proposed=None)
    entries = tuple(entry for entry in kept.epochs if entry.start < log_end)
    return msgspec.structs.replace(kept, cache=cache, epochs=entries)


def lost_tail(kept: DurableState, *, cache: str, early: bool, clean: bool) -> bool:
    """Return whether messages that this store acked may be gone."""
    same_cache = bool(cache) and cache == kept.cache
    return early and not clean and not same_cache
