"""Provides a fake pair for commands, and the faults that tests give it."""

import pytest

from broker_trio.broker.pair.machine import EpochRequest, Machine, Timing
from broker_trio.client.admin.pairs import statuses
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.pair import (
    NO_EPOCH,
    DurableState,
    Epoch,
    EpochRecord,
    MemberStatus,
    ReplicationLag,
)
from broker_trio.model.route import BrokerData
from broker_trio.namesrv.pairs.epoch_table import EpochTable, Known
from broker_trio.remoting.client import ByteStream
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.bodies.route import ClusterInfo, encode_cluster_info
from broker_trio.wire.frames.command import Command
from tests.unit.cli.commands import Run
from tests.unit.client.fake_net import FakeStream, no, yes

A, B = "a" * 32, "b" * 32
FIRST = Epoch(1, A)
NAMESERVERS = ("127.0.0.1:9876", "127.0.0.1:9886", "127.0.0.1:9896")
ADDRESSES = {A: "127.0.0.1:10911", B: "127.0.0.1:10921"}
NAME = "broker-a"


class FakePair:
    """Two machines and three nameservers whose world is fast: what may be established is.

    `down`: addresses that refuse; `slow`: nothing comes into force.
    """

    def __init__(self) -> None:
        record = EpochRecord(
            epoch=FIRST, members=(A, B), min=2, floor=FIRST, prev=NO_EPOCH, start=0
        )
        self.machines = {
            store: Machine(
                DurableState(store_id=store, established=record, promised=FIRST), Timing(), ("n",)
            )
            for store in (A, B)
        }
        self.machines[A].must_renew = False
        self.machines[B].following = record
        self.nameservers = {
            address: EpochTable(Known({NAME: record}), others=2, wait_until=0.0)
            for address in NAMESERVERS
        }
        self.down: set[str] = set()
        self.slow = False
        self.slaves = (ReplicationLag(replica_id=2, bytes=640, messages=4, ms=300, in_sync=True),)
        self.orders: list[str] = []
        self.establish(A)

    def establish(self, store: str) -> None:
        machine = self.machines[store]
        for _ in range(2):
            if machine.unsaved is not None:
                machine.saved(machine.unsaved)
            machine.agreed = True
            machine.nameserver_confirmed("n", machine.current.epoch, 0.0, 0.0)

    async def connect(self, address: str) -> ByteStream:
        if address in self.down:
            raise ConnectionRefusedError(111, "Connection refused")
        return FakeStream(lambda command: self.respond(address, command))

    def respond(self, address: str, command: Command) -> Command:
        if command.code == RequestCode.GET_BROKER_CLUSTER_INFO and address in self.nameservers:
            data = BrokerData("DefaultCluster", NAME, {0: ADDRESSES[A], 1: ADDRESSES[B]})
            info = ClusterInfo({NAME: data}, {"DefaultCluster": [NAME]})
            return yes(encode_cluster_info(info, command.serialize))
        if command.code == RequestCode.PAIR_STATUS:
            asked = bodies.decode(command.body, bodies.Naming)
            return yes(bodies.encode(self.status(address, table=asked.table)))
        if command.code == RequestCode.PAIR_ORDER:
            return self.act(address, bodies.decode(command.body, bodies.PairAction))
        if command.code == RequestCode.PAIR_ADOPT:
            reported = bodies.decode(command.body, bodies.Adoption)
            self.orders.append("adopt")
            self.nameservers[address].adopt(reported.records)
            return yes(bodies.encode(self.status(address)))
        return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)

    def status(self, address: str, *, table: bool = False) -> MemberStatus | bodies.Table:
        nameserver = self.nameservers.get(address)
        if nameserver is not None and table:
            records = {} if nameserver.state is None else nameserver.state.records
            return bodies.Table(forgot=nameserver.forgot, records=records)
        if nameserver is not None:
            record = nameserver.record(NAME)
            return MemberStatus(
                broker_name=NAME, is_nameserver=True, forgot=nameserver.forgot, record=record
            )
        store = next(one for one, location in ADDRESSES.items() if location == address)
        machine = self.machines[store]
        lag = ReplicationLag(replica_id=2, bytes=512, messages=3, ms=250)
        return MemberStatus(
            broker_name=NAME,
            kept=machine.kept,
            replica_id=1 if store == A else 2,
            address=address,
            peer=ADDRESSES[B if store == A else A],
            nameservers=NAMESERVERS,
            mode="sync",
            state=machine.state_now(0.0),
            lease_ms=6_000 if machine.leads else 0,
            log_end=100,
            durable_end=100,
            lag=None if store == A or ADDRESSES[A] in self.down else lag,
            slaves=self.slaves if store == A else (),
            follower=B if store == A and ADDRESSES[B] not in self.down else "",
            is_follower_caught_up=store == A,
        )

    def act(self, address: str, action: bodies.PairAction) -> Command:
        self.orders.append(action.kind)
        store = next(one for one, location in ADDRESSES.items() if location == address)
        machine = self.machines[store]
        try:
            if action.kind == "pause":
                machine.pause(0.0)
            elif action.kind == "resume":
                machine.resume()
            elif action.kind in {"fence", "rejoin"}:
                machine.fence(fenced=action.kind == "fence")
                machine.saved(machine.state)
            else:
                wish = EpochRequest(action.kind, action.above, action.follower, 2, action.risk)
                machine.propose(wish, log_end=100)
                machine.saved(machine.state)
        except Refused as refusal:
            return no(refusal.code, refusal.remark)
        if not self.slow and machine.leads:
            self.establish(store)
        return yes(bodies.encode(self.status(address)))


@pytest.fixture
def pair() -> FakePair:
    return FakePair()


@pytest.fixture
def run(pair: FakePair, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(statuses, "STATUS_S_MAX", 60.0)  # real seconds of a machine that is busy
    return Run(pair.connect, ("-n", ";".join(NAMESERVERS), "--timeout", "60"))


def make_all_servers_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    """No server responds within the time that a failover gives it."""
    monkeypatch.setattr(statuses, "STATUS_S_MAX", 1e-9)


def master_down(pair: FakePair) -> None:
    pair.down.add(ADDRESSES[A])


def slave_down(pair: FakePair) -> None:
    pair.down.add(ADDRESSES[B])


def degraded(pair: FakePair) -> None:
    """The pair is degraded, and the slave is back."""
    machine = pair.machines[A]
    machine.propose(EpochRequest("degrade"), log_end=100)
    pair.establish(A)


def slave_fenced(pair: FakePair) -> None:
    pair.machines[B].fence(fenced=True)
    pair.machines[B].saved(pair.machines[B].state)
