"""A master whose lease, epoch record and slave a test controls."""

from broker_trio.broker.pair.stream.followers import Follower, Followers
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.pair import Epoch
from broker_trio.sim.clock import SimClock
from broker_trio.wire.replication import Ack
from tests.unit.broker.lone import Lone


class MasterRole(Lone):
    epoch = established = Epoch(7, "master")
    has_lease = True

    def __init__(self, min_copies=2):
        super().__init__()
        self.min_copies = min_copies
        self.clock = SimClock()
        self.followers = Followers(self, fsynced=True)
        self.confirmed = []

    def counted(self, store_id):
        return store_id == "replica 2"

    def may_write(self, now):
        if self.may_ack_with_one_copy(now):
            return None
        return Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "no lease")

    def may_ack_with_one_copy(self, now):
        return self.has_lease and self.is_master

    def confirm(self, offset):
        self.confirmed.append(offset)

    def receive_ack(self, end, log_end, replica_id=2):
        """Attach the replica if it is new, and return it."""
        name, now = f"replica {replica_id}", self.clock.monotonic()
        new = Follower(name, replica_id, "b:1", self.epoch, now)
        follower = self.followers.table.setdefault(name, new)
        self.followers.acked(follower, Ack(name, self.epoch, end, end, True), log_end, now)
        return follower
