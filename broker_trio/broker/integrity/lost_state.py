"""Decides how a starting replica recovers from a damaged or deleted `pair.cbor`.

`pair.cbor` has the replica's epoch records and its store id. broker/pair/ explains that id, and a
record's `members` and `min`. With a new id, the replica no longer counts as in sync. Each save also
writes a copy, `pair_copy.cbor`. start_files.py carries out the recovery, by what became of the
file:

    damaged   the copy takes its place
    deleted   a new store id, as for an old disk image; but the log keeps its epochs, so it stays
    no copy   a new store, whose log has nothing in common with any other

Deleting the file is how an operator says that a store may be old. Only a master that acknowledged
sends without its slave keeps its id then, because no other replica could replace it without a loss.
The nameservers and the other replica must show that no newer epoch or longer log exists.
"""

import structlog
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.integrity.other_replica import OtherReplica
from broker_trio.broker.pair.lease import START_STATUS_S
from broker_trio.broker.pair.state_file import remove_copy
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.pair import DurableState, EpochRecord, MemberStatus, StoreId, majority
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.runtime.seams import Disk
from broker_trio.store.integrity.peer import PeerUnavailableError
from broker_trio.store.integrity.repair import ACCEPTED_AFTER_S, RETRY_S
from broker_trio.store.recovery.checkpoint import load_checkpoint
from broker_trio.store.recovery.watermarks import load_watermarks
from broker_trio.store.store import Store
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command, Serialize

log = structlog.get_logger()


async def remove_stale_copy(disk: Disk, *, is_pair: bool) -> None:
    """Remove the copy unless the last broker on this store has kept it up to date.

    An older release does not. The store's watermarks file shows whether one ran last, but the
    recovery rewrites that file, so this must precede it. Raises `OSError`.
    """
    marks = load_watermarks(disk)
    checkpoint = load_checkpoint(disk)
    is_current = (
        marks is not None
        and marks.has_checksums
        and (checkpoint is None or checkpoint.log_ms <= marks.checkpoint_ms)
    )
    if not is_current or not is_pair:
        await remove_copy(disk)


def note_store_id(store: Store, store_id: StoreId, config: BrokerConfig) -> None:
    """Remember which replica had this id first, by which a copied directory is recognised."""
    state = store.findings.state
    if state.first_owner[0] != store_id:
        state.first_owner = (store_id, config.replication.replica_id)


async def is_irreplaceable_master(
    copy: DurableState,
    *,
    store: Store,
    peer: OtherReplica,
    client: RemotingClient,
    config: BrokerConfig,
) -> bool:
    """Return whether this store acknowledged sends without its slave in the pair's newest epoch.

    `copy` is the content of `pair_copy.cbor`. It must name this store as a master that needs one
    copy. The store must also be no old disk image, so the others are polled for up to
    `ACCEPTED_AFTER_S`:

        a nameserver has a newer epoch                            False
        the other replica has more of this log than this store    False
        it has no more, and a majority of the nameservers has     True
        this store's record
        the time is up                                            False *

        * but True with that majority, if the other replica is silent and was not in sync
    """
    record = copy.current
    has_acked_alone = 1 in {copy.established.min, record.min}
    if record.master != copy.store_id or record.epoch != copy.promised or not has_acked_alone:
        return False
    if store.findings.state.first_owner != (copy.store_id, config.replication.replica_id):
        return False  # The directory may be a copy of the other replica's.
    deadline = trio.current_time() + ACCEPTED_AFTER_S
    while True:
        is_late = trio.current_time() >= deadline
        records = await _fetch_records(client, config)
        if any(known.epoch > record.epoch for known in records):
            return False
        is_longest = True
        for address in peer.list_addresses():
            try:
                ends = await peer.fetch_log_ends(address, store.log.max_offset)
            except PeerUnavailableError:
                # That replica is silent. Its log may be ignored only if it was not in sync: the
                # in-sync slave of an asynchronous pair may have more than an old image has.
                is_longest &= is_late and 1 in {len(copy.established.members), len(record.members)}
                continue
            if ends.shared_epochs > ends.common:
                return False
        confirmations = sum(known in {copy.established, record} for known in records)
        if is_longest and confirmations >= majority(len(config.nameservers)):
            return True
        if is_late:
            return False
        await trio.sleep(RETRY_S)


async def _fetch_records(client: RemotingClient, config: BrokerConfig) -> list[EpochRecord]:
    """Return the pair's epoch record at each nameserver that responds and has one."""
    records: list[EpochRecord] = []
    body = bodies.encode(bodies.Naming(broker_name=config.broker_name))

    async def fetch_record(address: str) -> None:
        command = Command(RequestCode.PAIR_STATUS, body=body, serialize=Serialize.CBOR)
        try:
            response = await client.call(address, command)
            if response.code == ResponseCode.SUCCESS:
                status = bodies.decode(response.body, MemberStatus)
                if status.record is not None and not status.forgot:
                    records.append(status.record)
        except (Unreachable, RemoteProtocolError) as error:
            log.warning("pair.unanswered", address=address, problem=str(error))

    with trio.move_on_after(START_STATUS_S):
        async with trio.open_nursery() as nursery:
            for address in dict.fromkeys(config.nameservers):
                nursery.start_soon(fetch_record, address)
    return records
