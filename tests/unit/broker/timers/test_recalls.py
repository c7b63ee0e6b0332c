"""A recall succeeds only once it is as durable as a send."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.model.codes import ResponseCode
from tests.unit.broker.fakes import SMALL, running
from tests.unit.broker.timers.rig import recall, timer


@pytest.mark.parametrize(
    ("fsync_s", "code"), [(2, ResponseCode.SUCCESS), (6, ResponseCode.SYSTEM_ERROR)]
)
async def test_recall_waits_for_its_fsync(autojump_clock, disk, nursery, fsync_s, code):
    async def resume():
        await trio.sleep(fsync_s)
        disk.resume()

    # The rig sends only to a broker that responds at once.
    async with running("timers", disk=disk) as broker:
        handle = timer(broker, 99)
        await broker.parts.persister.persist_all()
    sync = replace(SMALL, flush_disk_type="SYNC_FLUSH")
    async with running("timers", disk=disk, store=sync) as broker:
        await trio.sleep(1)
        began = trio.current_time()
        disk.hang()
        nursery.start_soon(resume)
        assert (await recall(broker, handle)).code == code
        assert trio.current_time() - began == pytest.approx(min(fsync_s, 5), abs=0.1)
