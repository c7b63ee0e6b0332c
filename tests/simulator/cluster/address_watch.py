"""Checks I23: the floating address is on the host of a working master, and leaves any other.

In production `AddressGrant` decides from a replica's status whether its host may claim or keep the
pair's floating address. The simulated network cannot move addresses, so the failover scenarios run
one `AddressWatch` per host. It feeds a real `AddressGrant` with statuses, and compares the
decisions with the true state of the replica's disk and its lease.

A host may *claim the address* (start to hold it) or *keep* it (go on holding it). After a planned
change of master, the old one forwards sends and may keep the address for `DRAIN_S_MAX` longer. I23
is the invariant's number in tests/simulator/invariants.py.
"""

from typing import Final, final

import trio

from broker_trio.broker.address.holding import ASK_EVERY_S, AddressGrant
from broker_trio.broker.failover.rules import FailoverSettings
from broker_trio.broker.forwarding.draining import DRAIN_S_MAX
from broker_trio.broker.pair.machine import NEVER
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.pair import Pair

AFTER_S: Final = FailoverSettings().after_s  # then the slave may take over
SLACK_S: Final = 0.5


@final
class AddressWatch:
    """Simulates the process that holds the floating address on one host."""

    def __init__(self, pair: Pair, name: str) -> None:
        self._pair = pair
        self._name = name
        self._grant = AddressGrant(AFTER_S)
        # The last times at which the lease was renewed, the disk did not hang, and this host was no
        # working master.
        self._leased_at = self._disk_at = self._unfit_at = NEVER

    async def run(self) -> None:
        """Poll until cancelled. Raises `Violation`."""
        while True:
            self._poll(trio.current_time())
            await trio.sleep(ASK_EVERY_S)

    def _poll(self, now: float) -> None:
        """Give the replica's status to the grant, and check both halves of I23.

        With automatic failover, a host must not keep the address for longer than `allowed_s` after
        its lease's last renewal, or after its disk began to hang. And a host that has been a
        working master for `AFTER_S` must be allowed to claim the address.
        """
        name = self._name
        grant = self._grant
        replica = self._pair.replica(name)
        disk = self._pair.node(name).disk
        if replica is None:  # The broker does not run.
            grant.refused(now)
            self._leased_at = NEVER
        else:
            grant.answered(now, replica.status())
            machine = replica.machine
            renewed_at = machine.lease_until - machine.timing.lease_s
            # A replica that has proposed itself as the master, or is still saving that, counts as
            # freshly renewed.
            is_proposing = machine.leads and not machine.is_master
            self._leased_at = max(self._leased_at, now if is_proposing else renewed_at)
        if not disk.hangs:
            self._disk_at = now
        # How long it has lacked a renewal or a disk.
        silent_s = now - min(self._leased_at, self._disk_at)
        if replica is None or not replica.is_master or not disk.is_well or silent_s > SLACK_S:
            self._unfit_at = now
        is_forwarding = (
            replica is not None and replica.machine.has_switched_over and not replica.leads
        )
        allowed_s = AFTER_S + SLACK_S + (DRAIN_S_MAX if is_forwarding else 0)
        if grant.may_keep(now) and silent_s > allowed_s and self._pair.is_automatic:
            text = f"{name} keeps the address, {silent_s:.1f} s after it had lease and disk"
            raise Violation("I23", text)
        if not grant.may_claim(now) and now - self._unfit_at > AFTER_S:
            raise Violation("I23", f"{name} is the master without the address: {grant.reason}")
