"""Puts the lists of a replica's own file in force while it runs: its nameservers, and its peers.

    a new list ─▶ ask the peers, and as the master the nameservers ─▶ list_rules.py ─▶ in force
                                                                          └─▶ why it waits

The master takes a list first, and the other replicas follow it. A list that must wait is offered
again every second. Rule numbers are those of docs/internals/failover-rules.md.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, final

from broker_trio.broker.pair import list_rules
from broker_trio.broker.pair.lease import Lease
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.model.errors import Refused
from broker_trio.model.pair import LEADING, MemberStatus, StoreId
from broker_trio.runtime.seams import Clock

NO_MASTER: Final = "the pair needs a master that responds, and is not changing its epoch"


@final
class ListChanges:
    """Each `take_` method puts a list in force and returns "", or returns why it must wait."""

    def __init__(
        self,
        replica: PairReplica,
        lease: Lease,
        clock: Clock,
        replace_slave: Callable[[StoreId], Awaitable[None]],
    ) -> None:
        """`replace_slave` lets a learner take the slave's place. It raises `Refused`."""
        self._replica = replica
        self._machine = replica.machine
        self._lease = lease
        self._clock = clock
        self._replace_slave = replace_slave

    def _is_settled_master(self) -> bool:
        """Return whether this is the master, and no new record is being made."""
        return self._machine.is_master and not self._machine.held

    # -- nameservers ------------------------------------------------------------------------------

    async def take_nameservers(self, wanted: Collection[str]) -> str:
        nameservers = self._replica.settings.nameservers
        if set(wanted) != set(nameservers.addresses):
            statuses = await self._lease.ask_peers()
            began = self._clock.monotonic()
            await self._lease.renew_at_nameservers(wanted)
            if obstacle := self._against_nameservers(wanted, statuses, began):
                return obstacle
        nameservers.replace(wanted)
        return ""

    def _against_nameservers(
        self, wanted: Collection[str], statuses: Mapping[str, MemberStatus], began: float
    ) -> str:
        replica = self._replica
        if replica.is_new:  # It is in no record, and cannot replace a master.
            return ""
        if self._is_settled_master():
            return list_rules.against_master_step(
                self._machine.nameservers,
                wanted,
                confirmers=self._machine.list_confirmers(since=began),
                peer_lists=self._collect_peer_lists(statuses),
            )
        master = list_rules.find_master(statuses.values(), replica.epoch)
        if master is None:
            return NO_MASTER
        return list_rules.against_following_step(wanted, master.nameservers)

    def _collect_peer_lists(
        self, statuses: Mapping[str, MemberStatus]
    ) -> dict[str, Collection[str]]:
        """Return the nameservers of each replica that responds, and of the slave in any case."""
        replica = self._replica
        lists: dict[str, Collection[str]] = {
            f"the replica at {address}": status.nameservers for address, status in statuses.items()
        }
        if slave := self._machine.current.other(replica.store_id):
            lists[f"the in-sync slave at {replica.peer}"] = replica.peers.find_nameservers(slave)
        return lists

    # -- peers ------------------------------------------------------------------------------------

    async def take_peers(self, wanted: Collection[str]) -> str:
        """Rule 23. New addresses are in force at once, also while another must still stay."""
        peers = self._replica.settings.peers
        leaving = [address for address in peers.addresses if address not in wanted]
        if leaving and not self._replica.is_new:
            peers.replace((*wanted, *leaving))
            if obstacle := await self._release(leaving):
                return obstacle
        peers.replace(wanted)
        return ""

    async def _release(self, leaving: Collection[str]) -> str:
        """Free these replicas of their duties. Return why they are still needed, or ""."""
        replica = self._replica
        statuses = await self._lease.ask_peers()
        for address, status in statuses.items():
            if address in leaving and status.state in LEADING:
                return f"{address} is the master: broker-trio switchover MASTER SLAVE"
        if not self._is_settled_master():
            master = list_rules.find_master(statuses.values(), replica.epoch)
            if master is None:
                return NO_MASTER
            return "the master must take it first" if master.peers.keys() & leaving else ""
        if self._is_slave_leaving(leaving) and (obstacle := await self._let_learner_in(leaving)):
            return obstacle
        record = self._machine.current
        # Between the two records of rule 17, a replica that leaves may be the only one to restore.
        lacks_copy = len(record.members) < record.min and any(
            not replica.peers.is_listed(one.store_id, without=leaving)
            for one in replica.followers.candidates()
        )
        if lacks_copy or self._is_slave_leaving(leaving) or not self._is_settled_master():
            return "the master is replacing its in-sync slave"
        return ""

    def _is_slave_leaving(self, leaving: Collection[str]) -> bool:
        """A slave that has never responded may be at any address, so it counts as leaving."""
        slave = self._machine.current.other(self._replica.store_id)
        return bool(slave) and not self._replica.peers.is_listed(slave, without=leaving)

    async def _let_learner_in(self, leaving: Collection[str]) -> str:
        """Put a learner that stays in the slave's place. Return why none can take it, or ""."""
        replica = self._replica
        problem = f"{replica.peer} is the in-sync slave"
        if not replica.settings.learners_step_in:
            return f"{problem}, and no learner steps in by itself: broker-trio degrade"
        obstacles = []
        replica.peers.leaving = leaving
        try:
            for learner in replica.peers.list_stores(without=leaving):
                try:
                    await self._replace_slave(learner)
                except Refused as refusal:
                    obstacles.append(refusal.remark)
                else:
                    return ""
        finally:
            replica.peers.leaving = ()
        reasons = "; ".join(obstacles) or "none has responded"
        return f"{problem}, and no learner can take its place: {reasons}"
