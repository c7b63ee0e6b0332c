"""Decides whether a host may have its pair's floating address. It does no I/O.

On each host a keeper process (keeper.py) polls the local broker's status, and passes it to
`AddressGrant`.

An *address grant* is the host's right to have the address until a certain time. Each status of a
master with a lease extends it by up to `GRANT_S`. Silence extends nothing, so a stalled broker
loses the address before its slave may take over.

While a broker changes its epoch record, its host keeps the address until the last grant ends, but
does not announce it by ARP.

A send that is under way when the address moves may fail. So after a switchover the former master
keeps the address while it forwards sends, and the new one waits for it. Routes show the new
master's own address meanwhile, and the floating one moves when the last client has left it.
"""

from typing import Final, final

from broker_trio.broker.forwarding.draining import DRAIN_S_MAX
from broker_trio.model.pair import LEADING, MemberStatus, PairState

ASK_EVERY_S: Final = 0.1
GRANT_S: Final = 2.0  # the least that replication.takeover_after_ms may be
WITHOUT_RIGHT: Final = frozenset(
    {PairState.NO_LEASE, PairState.FENCED, PairState.RESTARTED, PairState.NEW}
)


@final
class AddressGrant:
    """The host's right to the floating address: it ends at `until`, because of `reason`."""

    def __init__(self, failover_after_s: float) -> None:
        self._failover_after_s = failover_after_s
        self._leads = False
        self.until = self._led_at = float("-inf")
        self.yields = False  # the other replica's host may keep the address if it has it
        self.reason = "the broker has not responded yet"

    def answered(self, asked_at: float, status: MemberStatus) -> None:
        """Update the grant from the broker's status.

        Times count from the request (`asked_at`), since responses may be late. The grant ends:

        - for a master with a lease: after `GRANT_S`, or sooner if the lease ends or its slave may
          replace it before that;
        - in a state of `WITHOUT_RIGHT`: at once;
        - for a former master that still forwards sends: after `GRANT_S`, but at most
          `DRAIN_S_MAX` after it last led;
        - in any other state: at most `GRANT_S` after it last led.
        """
        self._leads = status.state in LEADING
        failover = status.failover  # None unless failover is automatic
        kept = status.kept  # the replica's state on disk
        # The current epoch began with a switchover between two automatic replicas, so the former
        # master may still use the address to forward sends.
        self.yields = bool(
            failover and failover.peer_is_auto and kept and kept.established.is_switchover
        )
        if not self._leads:
            self.reason = f"the broker's state is {status.state}"
            if status.state in WITHOUT_RIGHT:
                self.until = min(self.until, asked_at)
            elif failover is not None and failover.is_forwarding:
                self.until = min(asked_at + GRANT_S, self._led_at + DRAIN_S_MAX)
            else:
                self.until = min(self.until, self._led_at + GRANT_S)
            return
        self._led_at = asked_at
        limits = [
            (GRANT_S, f"the broker has not responded for {GRANT_S:g} s"),
            (status.lease_ms / 1_000, "the broker's lease has ended"),
        ]
        if failover is not None and (vitals := failover.vitals) is not None:
            # Under automatic failover, the slave may take over once the master's last lease renewal
            # or disk response is `after_s` old, even if the lease still lasts. `vitals` has the
            # ages of both.
            after_s = self._failover_after_s
            limits += [
                (after_s - vitals.lease_ms / 1_000, "the broker's lease is not renewed"),
                (after_s - vitals.disk_ms / 1_000, "the broker's disk hangs"),
            ]
        left_s, self.reason = min(limits)
        self.until = asked_at + left_s

    def refused(self, now: float) -> None:
        """Note that nothing listens on the broker's port."""
        self.until = min(self.until, now)
        self.reason = "the broker is not running"

    def may_keep(self, now: float) -> bool:
        """Return whether a host that has the address may keep it."""
        return now < self.until

    def may_claim(self, now: float) -> bool:
        """Return whether the host may take the address and announce it."""
        return self._leads and self.may_keep(now)
