"""Builds the statuses of a pair in its states, and what `pair status --json` prints of them."""

from typing import Any, Final

import msgspec

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import (
    NO_EPOCH,
    NO_EPOCH_RECORD,
    DurableState,
    Epoch,
    EpochRecord,
    MemberStatus,
    PairState,
    ReplicationLag,
)

NAME: Final = "broker-a"
A, B, NEW = "a" * 32, "b" * 32, "c" * 32
ADDRESSES: Final = {1: "127.0.0.1:10911", 2: "127.0.0.2:10911"}
NAMESERVERS: Final = ("127.0.1.1:9876", "127.0.1.2:9876", "127.0.1.3:9876")
INSTANCES: Final = [
    {
        "name": NAME,
        "id": number - 1,
        "replica": f"{NAME}/{number}",
        "host": f"mq-{number}",
        "address": address,
        "data": "/srv/store",
    }
    for number, address in ADDRESSES.items()
]
HOSTS: Final = {"broker-a/1": "mq-1", "broker-a/2": "mq-2"}


def record(counter: int, *members: str) -> EpochRecord:
    """The first member is the master."""
    epoch = Epoch(counter, members[0])
    return EpochRecord(
        epoch=epoch, members=members, min=len(members), floor=epoch, prev=NO_EPOCH, start=0
    )


BOTH: Final = record(3, A, B)
ALONE: Final = record(4, A)


def replica(
    number: int,
    state: PairState,
    established: EpochRecord = BOTH,
    *,
    store: str = "",
    proposed: EpochRecord | None = None,
    log_end: int = 100,
    **fields: Any,
) -> MemberStatus:
    kept = DurableState(
        store_id=store or (A if number == 1 else B),
        established=established,
        promised=established.epoch,
        proposed=proposed,
        fenced=state == PairState.FENCED,
    )
    return MemberStatus(
        broker_name=NAME,
        kept=kept,
        replica_id=number,
        address=ADDRESSES[number],
        peer=ADDRESSES[3 - number],
        nameservers=NAMESERVERS,
        mode="sync",
        state=state,
        log_end=log_end,
        **fields,
    )


def followed_master(
    number: int = 1, established: EpochRecord = BOTH, **fields: Any
) -> MemberStatus:
    """A master whose slave is in sync."""
    lag = ReplicationLag(replica_id=3 - number, bytes=0, messages=0, ms=0, in_sync=True)
    follower = B if number == 1 else A
    return replica(
        number, PairState.MASTER, established, follower=follower, slaves=(lag,), **fields
    )


def emptied(number: int) -> MemberStatus:
    return replica(number, PairState.NEW, NO_EPOCH_RECORD, store=str(number) * 32, log_end=0)


def view(
    *replicas: MemberStatus,
    held: EpochRecord | None = BOTH,
    nameserver_count: int = 3,
    **nameserver_fields: Any,
) -> PairView:
    """These replicas and the first nameservers respond, and all others are silent."""
    nameserver = MemberStatus(
        broker_name=NAME, is_nameserver=True, record=held, **nameserver_fields
    )
    nameservers = dict.fromkeys(NAMESERVERS[:nameserver_count], nameserver)
    responding = {one.address: one for one in replicas}
    others = {*ADDRESSES.values(), *NAMESERVERS} - responding.keys() - nameservers.keys()
    silent = dict.fromkeys(sorted(others), "connection refused")
    return PairView(NAME, responding, nameservers, silent, len(NAMESERVERS), hosts=HOSTS)


def printed(seen: PairView) -> str:
    """The JSON of `pair status` of another release, with advice that nobody may repeat."""
    document = {
        "broker_name": seen.broker_name,
        "replicas": seen.replicas,
        "witnesses": seen.nameservers,
        "nameserver_count": seen.nameserver_count,
        "silent": seen.silent,
        "instruction": {"verb": "ok", "text": "old advice", "command": "old command"},
    }
    return msgspec.json.encode(document).decode()


def asked(seen: PairView) -> dict[str, str]:
    """One result of `pair status` in a playbook."""
    return {"pair_name": seen.broker_name, "stdout": printed(seen)}
