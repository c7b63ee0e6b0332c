"""Sends acks, renewals and other lease updates to brokers, and retries them through a failover.

`HeldLeases` sets a lease's next action, such as an ack, a retry or a renewal, and passes the lease
to `LeaseUpdates.put`.

Each broker has at most one task, which sends in rounds: all acks in one request, the other actions
side by side. So a silent broker delays no other, and a lease has one request at a time, which
Apache's broker needs, because each change gives the lease a new handle.
"""

from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, final

import anyio

from broker_trio.client.consume.membership import Backoff, Membership
from broker_trio.client.consume.pop.calls import PopCalls
from broker_trio.client.consume.pop.lease import HeldLease, LeaseAction
from broker_trio.client.consumer_events import LeaseUpdateFailed
from broker_trio.client.errors import BrokerRefused, ClientError
from broker_trio.model.codes import ResponseCode

ROUND_MAX: Final = 256
PAUSE_MAX_S: Final = 1.0
# How long after a lease's expiry its update is retried. A late ack may still prevent a redelivery.
GIVE_UP_S: Final = 60.0


@final
class LeaseUpdates:
    """The leases with a request to send. `ended` is called for each that needs no further one."""

    def __init__(self, member: Membership, ended: Callable[[HeldLease], None]) -> None:
        self._member = member
        self._ended = ended
        self._calls = PopCalls(member)
        self._due: dict[str, dict[HeldLease, None]] = {}  # by broker, while it has a task

    def __len__(self) -> int:
        return sum(map(len, self._due.values()))

    def put(self, lease: HeldLease) -> None:
        """Queue a request for the lease. `lease.action` is read when the request is sent."""
        session = self._member.session
        broker_name = lease.queue.broker_name
        if broker_name not in self._due and not session.is_closed:
            session.start_soon(self._send_all, broker_name)
        self._due.setdefault(broker_name, {})[lease] = None

    async def _send_all(self, broker_name: str) -> None:
        member = self._member
        due = self._due[broker_name]
        backoff = Backoff(member.session, PAUSE_MAX_S)
        while due:
            leases = list(islice(due, ROUND_MAX))
            acks = [lease for lease in leases if lease.action is LeaseAction.ACK]
            errors: list[ClientError] = []
            async with anyio.create_task_group() as tasks:
                if acks:
                    tasks.start_soon(self._send, acks, errors)
                for lease in leases:
                    if lease.action is not LeaseAction.ACK:
                        tasks.start_soon(self._send, [lease], errors)
            if errors:
                if not backoff.failures:
                    member.emit(LeaseUpdateFailed(member.group, broker_name, str(errors[0])))
                member.session.routes.suspect()
                await backoff.pause()
            else:
                backoff.reset()
        del self._due[broker_name]

    async def _send(self, leases: Sequence[HeldLease], errors: list[ClientError]) -> None:
        """Send one request. Its leases stay due if it fails, or if they get a new action.

        - It succeeds: the lease is finished, unless the request was a renewal.
        - NO_MESSAGE: the broker no longer has this lease, for example because the message was
          delivered again. The lease counts as lost (`dropped`), and the request is not repeated.
        - Any other error: the request is repeated, until `GIVE_UP_S` after the lease's expiry. Then
          the lease counts as lost too.
        - The action has changed meanwhile, as when a handler ends during a renewal: the new one is
          sent in a later round.
        """
        first = leases[0]
        due = self._due[first.queue.broker_name]
        action = first.action
        is_done = True
        try:
            await self._send_action(action, leases)
        except ClientError as error:
            if isinstance(error, BrokerRefused) and error.code == ResponseCode.NO_MESSAGE:
                first.dropped = True
            else:
                is_done = False
                errors.append(error)
        for lease in leases:
            del due[lease]
            gives_up = not is_done and anyio.current_time() > lease.expires + GIVE_UP_S
            if gives_up:
                lease.dropped = True
            must_repeat = not is_done and not gives_up
            if must_repeat or lease.action is not action:
                due[lease] = None  # at the end, so that a refused one holds up no other
            elif action is not LeaseAction.RENEW:
                self._ended(lease)
        if not due:
            self._member.changed()

    async def _send_action(self, action: LeaseAction, leases: Sequence[HeldLease]) -> None:
        """Send the request for `action`. Only an ack can have more than one lease."""
        if action is LeaseAction.FORGET:
            return
        first = leases[0]
        address = await self._member.session.broker_address(first.queue.broker_name)
        if action is LeaseAction.ACK:
            await self._calls.ack(address, leases)
        elif action is LeaseAction.DEAD_LETTER:
            await self._calls.dead_letter(address, first)
        else:
            await self._calls.change(address, first, action)
