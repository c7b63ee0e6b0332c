"""What settles a message of an ordered group succeeds only once it is as durable as a send."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest
from tests.unit.broker.fakes import SMALL
from tests.unit.broker.pop.rig import opened


async def ack(rig, popped):
    (code,) = await rig.ack(popped)
    return code


async def ack_in_batch(rig, popped):
    """Our client and the proxy acknowledge only in this way."""
    handle = popped.handle
    entry = BatchAck(
        "G", "T", 0, handle.offset, revive_qid=handle.revive_qid, pop_time=handle.pop_time
    )
    return (await rig.call(RequestCode.BATCH_ACK_MESSAGE, None, BatchAckRequest("b", [entry]))).code


async def postpone(rig, popped):
    return await rig.change(popped, 10)


@pytest.mark.parametrize("settle", [ack, ack_in_batch, postpone])
@pytest.mark.parametrize(
    ("is_ordered", "fsync_s", "code", "waited_s"),
    [
        (True, 2, ResponseCode.SUCCESS, 2),
        (True, 6, ResponseCode.SYSTEM_BUSY, 5),
        (False, 6, ResponseCode.SUCCESS, 0),
    ],
)
async def test_only_an_ordered_group_waits_for_the_fsync(
    autojump_clock, nursery, settle, is_ordered, fsync_s, code, waited_s
):
    async def resume():
        await trio.sleep(fsync_s)
        rig.broker.disk.resume()

    async with opened(store=replace(SMALL, flush_disk_type="SYNC_FLUSH")) as rig:
        rig.put()
        await trio.sleep(1)
        (popped,) = await rig.pop(order=is_ordered)
        began = trio.current_time()
        rig.broker.disk.hang()
        nursery.start_soon(resume)
        assert await settle(rig, popped) == code
        assert trio.current_time() - began == pytest.approx(waited_s, abs=0.1)
