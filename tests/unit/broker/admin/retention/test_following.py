"""A slave frees what its master has freed, but nothing that is still needed on its own host."""

from types import SimpleNamespace

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.admin.retention.following import FreeingFollower
from tests.unit.broker.fakes import SMALL, running

SEGMENT = 128 << 10
STORE = replace(SMALL, commit_log_segment_bytes=SEGMENT, message_size_max=60 << 10)


@pytest.mark.parametrize(
    ("is_master", "backed_up", "freed"), [(False, 3, 2), (False, 1, 1), (True, 3, 0)]
)
async def test_slave_follows_as_far_as_its_backup_allows(
    autojump_clock, is_master, backed_up, freed
):
    async with running(store=STORE) as broker:
        for _ in range(7):
            broker.put(body=bytes(50_000))
            await trio.sleep(1)
        broker.parts.backup_ends.note("bucket", backed_up * SEGMENT + 1)
        broker.store.retention.master_freed_to = 2 * SEGMENT
        role = SimpleNamespace(is_master=lambda: is_master)
        await broker.nursery.start(FreeingFollower(broker.store, role, broker.parts.holds).run)
        await trio.sleep(25)
        assert broker.store.log.min_offset == freed * SEGMENT
