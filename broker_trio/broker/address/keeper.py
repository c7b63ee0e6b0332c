"""Takes, announces and drops the floating address as the status of the local broker allows.

Each healthy status of the local master extends this host's grant (holding.py). To *announce* the
address is to tell the network by ARP that it is here.

`broker-trio address` runs this as a process of its own, for two reasons: the broker needs no
privilege, and the kernel of a host whose broker hangs would go on responding to ARP for it.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol, final

import structlog
import trio

from broker_trio.broker.address.holding import ASK_EVERY_S, GRANT_S, AddressGrant
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.failover.local import local_status
from broker_trio.model.addresses import host_of
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import MemberStatus
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime import host
from broker_trio.runtime.seams import Clock, Network, ReadFile
from broker_trio.runtime.tls import openssl
from broker_trio.runtime.tls.seam import Tls

RENEW_EVERY_S: Final = 0.5
RETRY_S: Final = 1.0  # after the address was refused
YIELD_S: Final = 0.25  # between two probes while the former master keeps the address
INSIST_S: Final = GRANT_S + 1.0  # the former holder may answer ARP until its grant ends

log = structlog.get_logger()


class HostAddress(Protocol):
    """The floating address on this host. Each method may block briefly and raise `OSError`."""

    peers: Sequence[str]  # the hosts of the other replicas
    is_at_peer: bool  # as found by the last call of `obstacle`

    def obstacle(self) -> str: ...

    def hold(self) -> None: ...

    def announce(self) -> None: ...

    def drop(self) -> None: ...


@final
class AddressKeeper:
    """Holds the address while the grant allows it.

    If this loop hangs or ends, the address expires in the kernel.
    """

    def __init__(
        self,
        ask: Callable[[], Awaitable[MemberStatus]],
        address: HostAddress,
        grant: AddressGrant,
        clock: Clock,
    ) -> None:
        self._ask = ask
        self._address = address
        self._grant = grant
        self._clock = clock
        self._taken_at: float | None = None
        self._renew_at = self._retry_at = clock.monotonic()
        self._obstacle = self._problem = ""

    async def run(
        self, stopping: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Follow the broker until `stopping` is set. Raises the `OSError` of a failed step."""
        task_status.started()
        try:
            while not stopping.is_set():
                await self._ask_broker()
                self._follow_grant()
                await trio.sleep(ASK_EVERY_S)
        finally:
            self._drop("this process is exiting")

    async def _ask_broker(self) -> None:
        grant = self._grant
        now = self._clock.monotonic()
        wait_s = GRANT_S if self._taken_at is None else max(grant.until - now, ASK_EVERY_S)
        try:
            with trio.fail_after(wait_s):
                status = await self._ask()
        except (Unreachable, Refused, RemoteProtocolError, trio.TooSlowError) as error:
            if isinstance(error.__cause__, ConnectionRefusedError):
                grant.refused(now)
            problem = str(error) or "no response in time"
            if problem != self._problem:
                log.warning("address.unanswered", problem=problem)
            self._problem = problem
        else:
            grant.answered(now, status)
            self._address.peers = [host_of(peer) for peer in status.peers]  # The list may change.
            self._problem = ""

    def _follow_grant(self) -> None:
        now = self._clock.monotonic()
        if not self._grant.may_keep(now):
            self._drop(self._grant.reason)
        elif self._taken_at is not None:
            self._keep(now, is_new=now - self._taken_at < INSIST_S)
        elif self._grant.may_claim(now) and now >= self._retry_at:
            self._take()

    def _take(self) -> None:
        before = self._obstacle
        self._obstacle = self._address.obstacle()
        now = self._clock.monotonic()  # asking the network took time
        if self._obstacle:
            self._retry_at = now + RETRY_S
            if self._obstacle != before:
                log.error("address.refused", reason=self._obstacle)
        elif self._grant.yields and self._address.is_at_peer:
            self._retry_at = now + YIELD_S
        elif self._grant.may_claim(now):
            self._taken_at = self._renew_at = now
            self._keep(now, is_new=True)
            log.info("address.taken")

    def _keep(self, now: float, *, is_new: bool) -> None:
        is_due = now >= self._renew_at
        if is_due:
            self._address.hold()
            self._renew_at = now + RENEW_EVERY_S
        if (is_due or is_new) and self._grant.may_claim(now):
            self._address.announce()

    def _drop(self, reason: str) -> None:
        if self._taken_at is not None:
            self._taken_at = None
            self._address.drop()
            log.warning("address.dropped", reason=reason)


async def keep_address(
    config: BrokerConfig,
    address: HostAddress,
    clock: Clock,
    network: Network,
    stopping: trio.Event,
    *,
    read_file: ReadFile = host.read_file,
    tls: Tls = openssl.load,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run a keeper for the broker with these settings."""
    grant = AddressGrant(config.replication.takeover_after_ms / 1_000)
    async with local_status(config, clock, network, read_file, tls) as ask:
        await AddressKeeper(ask, address, grant, clock).run(stopping, task_status=task_status)
