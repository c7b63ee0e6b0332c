"""A backup of a pair ends where its log is both confirmed and on the copied replica's disk."""

from functools import partial
from types import SimpleNamespace

import pytest
import trio

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import DurableState, Epoch, EpochRecord, MemberStatus, PairState
from broker_trio.ops.backup.directory.source import CopiedReplica

MASTER_ID = "a" * 32
SLAVE_ID = "b" * 32
EPOCH = Epoch(1, MASTER_ID)
RECORD = EpochRecord(
    epoch=EPOCH, members=(MASTER_ID, SLAVE_ID), min=2, floor=EPOCH, prev=EPOCH, start=0
)


def make_status(address, store_id, state, **fields):
    kept = DurableState(store_id=store_id, established=RECORD, promised=EPOCH)
    return MemberStatus(broker_name="b", address=address, kept=kept, state=state, **fields)


@pytest.mark.parametrize(
    ("address", "slave_end", "end"),
    [("master:1", 700, 500), ("slave:1", 700, 500), ("slave:1", 300, 300)],
)
def test_backup_holds_no_unconfirmed_or_unflushed_message(address, slave_end, end):
    statuses = [
        make_status(
            "master:1", MASTER_ID, PairState.MASTER, lease_ms=1, durable_end=900, confirm_offset=500
        ),
        make_status("slave:1", SLAVE_ID, PairState.SLAVE, durable_end=slave_end),
    ]

    async def look(broker, _addresses):
        return PairView.of(broker, statuses)

    cluster = SimpleNamespace(admin=SimpleNamespace(pairs=SimpleNamespace(look=look)))
    replica = CopiedReplica(lambda work: trio.run(partial(work, cluster)), "b", address, True)
    assert replica.ask_end().end == end
