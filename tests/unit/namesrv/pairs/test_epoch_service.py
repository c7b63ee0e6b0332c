"""Tests how a nameserver keeps the epoch records of pairs, by docs/internals/failover-rules.md."""

import errno

import msgspec
import pytest
from structlog.testing import capture_logs

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused, RemoteProtocolError, StoreFailed
from broker_trio.model.pair import NO_EPOCH, Epoch, EpochRecord, MemberStatus
from broker_trio.namesrv.config import NameserverConfig, NameserverHttp, WitnessSection
from broker_trio.namesrv.pairs.epoch_service import FILE
from broker_trio.namesrv.pairs.epoch_table import EpochTable, Known
from broker_trio.wire.bodies import pair as bodies
from tests.unit.namesrv.fakes import MASTER, SLAVE, MemoryDisk, Nameserver

A, B = "a" * 32, "b" * 32


def record(
    counter: int, master: str = A, *, prev: Epoch = NO_EPOCH, **members: object
) -> EpochRecord:
    """An epoch record of {A, B}; two copies unless it says else."""
    epoch = Epoch(counter, master)
    values = {"members": (A, B), "min": 2, "floor": epoch, "start": 0} | members
    return EpochRecord(epoch=epoch, prev=prev, **values)


def nameserver(disk: MemoryDisk | None = None, **section: object) -> Nameserver:
    section.setdefault("new", True)
    config = NameserverConfig(http=NameserverHttp(address=""), witness=WitnessSection(**section))
    found = Nameserver(config)
    if disk is not None:
        found.disk = disk
        found.app.epoch_service._disk = disk
    found.app.epoch_service.load()
    return found


async def tell(
    server: Nameserver, record: EpochRecord, name: str = "broker-a"
) -> bodies.EpochRecordResponse:
    body = bodies.encode(bodies.Announcement(broker_name=name, record=record))
    response = server.start(RequestCode.PAIR_RECORD, None, body)
    response = await response() if callable(response) else response
    return bodies.decode(response.body, bodies.EpochRecordResponse)


def confirms(server: Nameserver, epoch: Epoch, name: str = "broker-a") -> bool:
    body = bodies.encode(bodies.ConfirmRequest(broker_name=name, epoch=epoch))
    return bodies.decode(
        server.ask(RequestCode.PAIR_CONFIRM, None, body).body, bodies.EpochRecordResponse
    ).yes


async def test_a_record_is_confirmed_once_it_is_on_disk():
    """Rule 13: exactly the epoch of the durable epoch record is confirmed, and no other."""
    server = nameserver()
    first = record(1)
    later = server.start(
        RequestCode.PAIR_RECORD,
        None,
        bodies.encode(bodies.Announcement(broker_name="broker-a", record=first)),
    )
    assert not confirms(server, first.epoch)
    await later()
    assert confirms(server, first.epoch)
    assert not confirms(server, Epoch(2, A))
    assert not confirms(server, first.epoch, "broker-b")
    again = nameserver(server.disk, new=False)
    assert confirms(again, first.epoch)


async def test_records_go_up_and_never_below_the_floor():
    """Rule 1: older epochs and masters that may lack messages are refused; repeats are harmless."""
    server = nameserver()
    alone = record(3, A, members=(A,), min=1)
    assert (await tell(server, alone)).yes
    assert (await tell(server, alone)).yes
    assert "not above" in (await tell(server, record(2, B))).why
    below = await tell(server, record(4, B, prev=Epoch(1, A), floor=Epoch(1, A)))
    assert (below.yes, below.record) == (False, alone)
    assert "below the floor" in below.why
    assert (await tell(server, record(4, A, prev=Epoch(1, A)))).yes  # the same master


async def test_a_full_disk_takes_nothing():
    """An epoch record that cannot be written was never taken; a broken disk stops the process."""
    server = nameserver()
    assert (await tell(server, record(1))).yes
    server.disk.failing = OSError(errno.ENOSPC, "full")
    with pytest.raises(Refused, match="no space"):
        await tell(server, record(2))
    assert confirms(server, Epoch(1, A))
    server.disk.failing = OSError(errno.EIO, "broken")
    with pytest.raises(StoreFailed):
        await tell(server, record(2))


@pytest.mark.parametrize("content", [None, b"nonsense"])
async def test_without_its_file_it_is_silent(content):
    """Rule 15: a nameserver that forgot neither accepts nor confirms, and says so."""
    disk = MemoryDisk(files={} if content is None else {FILE: content})
    server = nameserver(disk, new=content is not None)
    verdict = await tell(server, record(1))
    assert (verdict.yes, "neither accept" in verdict.why) == (False, True)
    assert not confirms(server, Epoch(1, A))
    status = bodies.encode(bodies.Naming(broker_name="broker-a"))
    found = bodies.decode(server.ask(RequestCode.PAIR_STATUS, None, status).body, MemberStatus)
    assert (found.forgot, found.record) == (True, None)


def test_it_learns_again_after_the_wait_and_from_enough():
    """Rule 15: no sooner than its own leases end, and from N - majority + 1 others."""
    epoch_table = EpochTable(None, others=2, wait_until=10.0)
    old, new = {"x": record(1)}, {"x": record(2), "y": record(1)}
    assert "expire in 1.0 s" in epoch_table.relearn([old, new], 9.0)
    assert "1 of 2 other nameservers" in epoch_table.relearn([new], 10.0)
    assert epoch_table.relearn([old, new], 10.0) == ""
    assert epoch_table.unsaved == Known({"x": record(2), "y": record(1)})
    assert not epoch_table.confirms("x", Epoch(2, A))
    epoch_table.saved(epoch_table.unsaved)
    assert epoch_table.confirms("x", Epoch(2, A))


async def test_adopt_fills_only_an_empty_nameserver():
    server = nameserver(new=False)
    body = bodies.encode(bodies.Adoption(records={"broker-a": record(1)}))
    await server.ask_later(RequestCode.PAIR_ADOPT, None, body)
    assert confirms(server, Epoch(1, A))
    refused = server.ask(RequestCode.PAIR_ADOPT, None, body)
    assert refused.code == ResponseCode.ILLEGAL_OPERATION


async def test_only_the_recorded_master_is_shown_as_master():
    """Rule 13: another store may not register as master, and one that was master is dropped."""
    server = nameserver()
    table = server.app.table
    server.register("T", "U", addr=MASTER, ext={"storeId": A})
    server.register("T", "U", addr=SLAVE, broker_id=1, ext={"storeId": B})
    await tell(server, record(1, A))
    assert table.brokers["broker-a"].broker_addrs == {0: MASTER, 1: SLAVE}
    await tell(server, record(2, B, prev=Epoch(1, A)))
    assert table.brokers["broker-a"].broker_addrs == {1: SLAVE}
    refused = server.register("T", "U", addr=MASTER, ext={"storeId": A})
    assert (refused.code, "not the master" in (refused.remark or "")) == (1, True)
    server.register("T", "U", addr=SLAVE, ext={"storeId": B})
    server.register("T", "U", addr=MASTER, broker_id=1, ext={"storeId": A})
    assert table.brokers["broker-a"].broker_addrs == {0: SLAVE, 1: MASTER}
    table.check_invariants()


@pytest.mark.parametrize(
    "change",
    [
        {"members": (B,)},
        {"members": (A, A)},
        {"members": (A, B, "c" * 32)},
        {"members": ()},
        {"min": 3},
        {"min": 1, "floor": NO_EPOCH},
        {"start": -1},
        {"prev": Epoch(5, A)},
        {"members": (A, "x")},
    ],
)
def test_invalid_epoch_record_is_refused(change):
    wrong = msgspec.structs.replace(record(1), **change)
    body = bodies.encode(bodies.Announcement(broker_name="broker-a", record=wrong))
    with pytest.raises(RemoteProtocolError, match="malformed"):
        bodies.decode(body, bodies.Announcement)
    server = nameserver()
    assert server.ask(RequestCode.PAIR_RECORD, None, body).code == ResponseCode.SYSTEM_ERROR


@pytest.mark.parametrize(("others", "level"), [((), "info"), (("127.0.0.1:9877",), "warning")])
def test_forgetting_is_a_warning_only_where_there_are_pairs(
    others: tuple[str, ...], level: str
) -> None:
    """A nameserver that knows no others keeps no pair: nothing is lost on its first start."""
    with capture_logs() as logs:
        nameserver(new=False, others=others)
    found = [each["log_level"] for each in logs if each["event"] == "witness.forgot"]
    assert found == [level]
