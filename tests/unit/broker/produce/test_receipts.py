"""A late send gets an error, which claims only what this copy has of it."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.pair.acks import Acks
from broker_trio.model.codes import ResponseCode
from broker_trio.wire.sends.reply import read_code
from tests.unit.broker.fakes import SMALL, running
from tests.unit.broker.pair.master_role import MasterRole
from tests.unit.broker.produce.ways import message


@pytest.mark.parametrize(
    ("flush", "after_s", "durability"),
    [("SYNC_FLUSH", 0.1, "disk"), ("SYNC_FLUSH", 1e-6, "memory"), ("ASYNC_FLUSH", 0.1, "memory")],
)
@pytest.mark.parametrize("leads", [True, False], ids=["master", "replaced"])
@pytest.mark.parametrize("more", ["", "WAIT\x01false\x02"], ids=["plain", "WAIT=false"])
async def test_send_without_a_second_copy_gets_an_error(
    autojump_clock, way, flush, after_s, durability, leads, more
):
    async with running(store=replace(SMALL, flush_disk_type=flush)) as broker:
        way.connect(broker)
        role = MasterRole()
        role.followers.begin(trio.current_time())
        acks = broker.parts.role.acks = Acks(
            broker.store,
            role,
            role.followers,
            role.clock,
            name="broker-a/1",
            slave_timeout_s=after_s,
            flush_timeout_s=9,
        )
        assert (way.send(message(more=more), 3), way.producer.stats.parked) == (3, 3)
        await trio.sleep(after_s)
        role.leads = leads
        acks.expire()
        receipts = [(one.code, one.ext["durability"], one.ext["epoch"]) for one in way.responses()]
        assert receipts == [(ResponseCode.SYSTEM_ERROR, durability, "7")] * 3
        assert set(map(read_code, way.responses())) == {ResponseCode.SLAVE_NOT_AVAILABLE}
        assert [one.ext["queueOffset"] for one in way.responses()] == ["0", "1", "2"]
        assert (broker.parts.stats.receipts.no_slave, way.producer.stats.parked) == (3, 0)
