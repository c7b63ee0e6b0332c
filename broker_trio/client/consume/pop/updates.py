"""Sends acks, renewals and other updates of reservations, and retries them through a failover.

`HeldReservations` sets a reservation's next action, such as an ack, a retry or a renewal, and
passes the reservation to `ReservationUpdates.put`.

Each broker has at most one task, which sends in rounds: all acks in one request, the other actions
side by side. So a silent broker delays no other, and a reservation has one request at a time, which
Apache's broker needs, because each change gives the reservation a new handle.
"""

from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, final

import anyio

from broker_trio.client.consume.membership import Backoff, Membership
from broker_trio.client.consume.pop.calls import PopCalls
from broker_trio.client.consume.pop.reservation import HeldReservation, ReservationAction
from broker_trio.client.consumer_events import LeaseUpdateFailed
from broker_trio.client.errors import BrokerRefused, ClientError
from broker_trio.model.codes import ResponseCode

ROUND_MAX: Final = 256
PAUSE_MAX_S: Final = 1.0
# How long after a reservation's expiry its update is retried. A late ack may still prevent a
# redelivery.
GIVE_UP_S: Final = 60.0


@final
class ReservationUpdates:
    """The reservations with a request to send. `ended` is called for each that needs no more."""

    def __init__(self, member: Membership, ended: Callable[[HeldReservation], None]) -> None:
        self._member = member
        self._ended = ended
        self._calls = PopCalls(member)
        self._due: dict[str, dict[HeldReservation, None]] = {}  # by broker, while it has a task

    def __len__(self) -> int:
        return sum(map(len, self._due.values()))

    def put(self, reservation: HeldReservation) -> None:
        """Queue a request for the reservation. Its `action` is read when the request is sent."""
        session = self._member.session
        broker_name = reservation.queue.broker_name
        if broker_name not in self._due and not session.is_closed:
            session.start_soon(self._send_all, broker_name)
        self._due.setdefault(broker_name, {})[reservation] = None

    async def _send_all(self, broker_name: str) -> None:
        member = self._member
        due = self._due[broker_name]
        backoff = Backoff(member.session, PAUSE_MAX_S)
        while due:
            reservations = list(islice(due, ROUND_MAX))
            acks = [
                reservation
                for reservation in reservations
                if reservation.action is ReservationAction.ACK
            ]
            errors: list[ClientError] = []
            async with anyio.create_task_group() as tasks:
                if acks:
                    tasks.start_soon(self._send, acks, errors)
                for reservation in reservations:
                    if reservation.action is not ReservationAction.ACK:
                        tasks.start_soon(self._send, [reservation], errors)
            if errors:
                if not backoff.failures:
                    member.emit(LeaseUpdateFailed(member.group, broker_name, str(errors[0])))
                member.session.routes.suspect()
                await backoff.pause()
            else:
                backoff.reset()
        del self._due[broker_name]

    async def _send(
        self, reservations: Sequence[HeldReservation], errors: list[ClientError]
    ) -> None:
        """Send one request. Its reservations stay due if it fails, or if they get a new action.

        - It succeeds: the reservation is finished, unless the request was a renewal.
        - NO_MESSAGE: the broker no longer has this reservation, for example because the message was
          delivered again. The reservation counts as lost (`dropped`), and the request is not
          repeated.
        - Any other error: the request is repeated, until `GIVE_UP_S` after the reservation's
          expiry. Then the reservation counts as lost too.
        - The action has changed meanwhile, as when a handler ends during a renewal: the new one is
          sent in a later round.
        """
        first = reservations[0]
        due = self._due[first.queue.broker_name]
        action = first.action
        is_done = True
        try:
            await self._send_action(action, reservations)
        except ClientError as error:
            if isinstance(error, BrokerRefused) and error.code == ResponseCode.NO_MESSAGE:
                first.dropped = True
            else:
                is_done = False
                errors.append(error)
        for reservation in reservations:
            del due[reservation]
            gives_up = not is_done and anyio.current_time() > reservation.expires + GIVE_UP_S
            if gives_up:
                reservation.dropped = True
            must_repeat = not is_done and not gives_up
            if must_repeat or reservation.action is not action:
                due[reservation] = None  # at the end, so that a refused one holds up no other
            elif action is not ReservationAction.RENEW:
                self._ended(reservation)
        if not due:
            self._member.changed()

    async def _send_action(
        self, action: ReservationAction, reservations: Sequence[HeldReservation]
    ) -> None:
        """Send the request for `action`. Only an ack can have more than one reservation."""
        if action is ReservationAction.FORGET:
            return
        first = reservations[0]
        address = await self._member.session.broker_address(first.queue.broker_name)
        if action is ReservationAction.ACK:
            await self._calls.ack(address, reservations)
        elif action is ReservationAction.DEAD_LETTER:
            await self._calls.dead_letter(address, first)
        else:
            await self._calls.change(address, first, action)
