"""Provides a fake slave of an Apache master for commands."""

import msgspec

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.message import PendingCount
from broker_trio.model.pair import Following, MemberStatus
from broker_trio.model.route import BrokerData
from broker_trio.remoting.client import ByteStream
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.bodies.route import ClusterInfo, encode_cluster_info
from broker_trio.wire.frames.command import Command
from tests.unit.cli.fake_cluster import NAMESERVER
from tests.unit.client.fake_net import FakeStream, no, yes

NAME, MASTER, SLAVE = "broker-a", "127.0.0.1:10911", "127.0.0.1:20911"
LEVEL = Following(
    master=MASTER, following=True, answers=True, master_end=900, answered_ms=200, still_ms=5_000,
    tables_ms=400,
)  # fmt: skip


class FakeFollower:
    """A nameserver and an Apache master, which know nothing of ours, and their slave."""

    def __init__(self) -> None:
        self.following = LEVEL
        self.log_end = 900
        self.later: list[Following] = []  # one for each of the next statuses
        self.orders: list[bodies.PairAction] = []

    async def connect(self, address: str) -> ByteStream:
        return FakeStream(lambda command: self.respond(address, command))

    def respond(self, address: str, command: Command) -> Command:
        if command.code == RequestCode.GET_BROKER_CLUSTER_INFO and address == NAMESERVER:
            data = BrokerData("DefaultCluster", NAME, {0: MASTER, 1: SLAVE})
            info = ClusterInfo({NAME: data}, {"DefaultCluster": [NAME]})
            return yes(encode_cluster_info(info, command.serialize))
        if address != SLAVE:
            return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)
        if command.code == RequestCode.PAIR_ORDER:
            self.orders.append(bodies.decode(command.body, bodies.PairAction))
            self.following = msgspec.structs.replace(self.following, promoted=True)
        elif command.code == RequestCode.PAIR_STATUS and self.later:
            self.following = self.later.pop(0)
        status = MemberStatus(
            pending=(PendingCount("delay", 2), PendingCount("delay", 1)),
            broker_name=NAME,
            replica_id=1,
            address=SLAVE,
            state="owner" if self.following.promoted else "following Apache",
            log_end=self.log_end,
            durable_end=self.log_end,
            classic=self.following,
        )
        return yes(bodies.encode(status))
