"""Holds the reservations of one member, renews them, and knows how many more messages it wants.

`Pollers` add the popped messages here, `InFlightMessages` takes them for handlers, and
`ReservationUpdates` sends the outcomes.

A member pops only as many messages as its tasks are waiting for, because a message buffered here is
hidden from idle members. Long polls at several brokers can still bring too many, and the surplus is
given back.

The messages of a lite topic reach handlers in order. Say a pop brings m4, m5 and m6. Then m5 is
offered only once m4 is acknowledged or a dead letter. If m4 is to be retried, m5 and m6 are given
back, and the broker delivers them again after m4.
"""

from collections import deque
from typing import Final, final

import anyio

from broker_trio.client.consume.lite.sequences import LiteSequences
from broker_trio.client.consume.membership import Membership
from broker_trio.client.consume.pop.reservation import HeldReservation, ReservationAction
from broker_trio.client.consume.pop.updates import ReservationUpdates
from broker_trio.client.consume.queues.delivered import Outcome, Verdict
from broker_trio.client.consume.queues.inbox import Taken
from broker_trio.runtime.root_task import is_failure

POLL_S: Final = 1.0
SURPLUS_S: Final = 0.2  # How long a surplus message is kept, at least, before it is given back.


@final
class HeldReservations:
    """The popped messages of one subscription, from the pop until the broker has their outcome.

    A subscription that pulls has `Inbox` and `Returns` for this.
    """

    def __init__(self, member: Membership) -> None:
        self._member = member
        self._options = member.options
        self._updates = ReservationUpdates(member, self._forget)
        self._reservations: dict[HeldReservation, None] = {}
        self._waiting: deque[HeldReservation] = deque()
        self._sequences = LiteSequences()
        self._size = 0  # the bytes of all held messages
        self._wanted = 0  # the messages that tasks wait for
        self._requested = 0  # The part of `_wanted` that pops in progress have asked for.
        self._demand = anyio.Event()
        self.is_closed = False

    def __len__(self) -> int:
        """Count pending updates and requested messages. Leaving waits until this is 0."""
        return len(self._updates) + self._requested

    # ---- demand

    def want(self, count: int) -> None:
        """Record that a task waits for `count` messages. A negative count ends the wait."""
        self._wanted += count
        if count > 0:
            self._wake_pollers()

    def claim(self, count: int) -> None:
        """Claim `count` wanted messages for one pop, so that other pollers do not fetch them.

        A negative count releases the claim.
        """
        self._requested += count
        if count < 0:
            self._wake_pollers()
            if self.is_closed:
                self._member.changed()

    def _count_wanted(self) -> int:
        if self.full:
            return 0
        free = self._options.prefetch.messages - len(self._reservations)
        return min(self._wanted - len(self._waiting), free) - self._requested

    async def wait_for_demand(self) -> int:
        """Wait until messages are wanted, and return how many; 0 once closed."""
        while not self.is_closed and self._count_wanted() <= 0:
            await self._demand.wait()
        return 0 if self.is_closed else self._count_wanted()

    def _wake_pollers(self) -> None:
        if self._demand.statistics().tasks_waiting:
            self._demand.set()
            self._demand = anyio.Event()

    # ---- as an inbox

    @property
    def waiting(self) -> int:
        return len(self._waiting)

    @property
    def full(self) -> bool:
        limits = self._options.prefetch
        return len(self._reservations) >= limits.messages or self._size >= limits.size

    def add(self, reservation: HeldReservation, *, matches: bool) -> None:
        """Hold a popped message for a handler.

        Apache's broker filters by the hash of a tag, so it can deliver a message with another tag.
        Then `matches` is False, and the message is acknowledged without being handled.
        """
        self._reservations[reservation] = None
        self._size += reservation.held.message.size
        if not matches:
            self._end(reservation, ReservationAction.ACK)
        elif self.is_closed:
            self._end(reservation, ReservationAction.GIVE_BACK)
        elif reservation.lite_topic is None:
            self._waiting.append(reservation)
        else:
            self._add_in_sequence(reservation)

    def _add_in_sequence(self, reservation: HeldReservation) -> None:
        for outdated in self._sequences.remove_outdated(reservation):
            # A give-back would end the new reservation of the same message, so the broker is not
            # told.
            outdated.action = ReservationAction.FORGET
            outdated.dropped = True
            self._updates.put(outdated)
        if self._sequences.append(reservation):
            self._waiting.append(reservation)

    def refuse(self, reservation: HeldReservation) -> None:
        """Give back a popped message of a lite topic that the member no longer has."""
        self._reservations[reservation] = None
        self._size += reservation.held.message.size
        self._end(reservation, ReservationAction.GIVE_BACK)

    def release_lite_topic(self, lite_topic: str) -> None:
        """Give back the messages of a lite topic that no handler has."""
        self._give_back_followers(lite_topic)
        for head in [
            reservation for reservation in self._waiting if reservation.lite_topic == lite_topic
        ]:
            self._waiting.remove(head)
            self._end(head, ReservationAction.GIVE_BACK)

    def take(self, now: float) -> Taken | None:
        if not self._waiting:
            return None
        reservation = self._waiting.popleft()
        reservation.held.since = now
        return Taken(reservation, reservation.held)

    def restore(self, taken: Taken) -> None:
        """Undo `take`: no handler has got the message."""
        reservation = taken.source
        assert isinstance(reservation, HeldReservation)
        if reservation.action is not ReservationAction.RENEW:
            return  # `give_back` has already ended the reservation.
        if self.is_closed or reservation.dropped:
            self._end(reservation, ReservationAction.GIVE_BACK)
        else:
            self._waiting.appendleft(reservation)

    def wake_at(self) -> None:
        """Return None: unlike `Inbox`, this class has no paused queue to wake up for."""

    # ---- outcomes

    def settle(self, reservation: HeldReservation, outcome: Outcome) -> None:
        """Queue the request for a handler's outcome, unless `give_back` ended the reservation."""
        if reservation.action is not ReservationAction.RENEW:
            return
        reservation.delay_s = outcome.delay_s
        reservation.cause = outcome.cause
        if outcome.verdict is Verdict.ACKNOWLEDGED:
            self._end(reservation, ReservationAction.ACK)
        elif outcome.verdict is Verdict.REJECTED:
            self._end(reservation, ReservationAction.DEAD_LETTER)
        # The handler called `suspend`: the message comes again later, and no attempt is counted.
        elif outcome.is_suspension:
            self._end(reservation, ReservationAction.SUSPEND)
        # The handler called `retry`, was overdue, or raised an ordinary exception.
        elif outcome.error is None or is_failure(outcome.error):
            self._fail(reservation)
        elif isinstance(outcome.error, SystemExit) and outcome.error.code:
            # The handler called `sys.exit` with an error code. The attempt counts, or else the
            # message would stop every process that gets it.
            self._fail(reservation)
        else:
            # The handler was cancelled or interrupted, as by Ctrl-C. If the subscription is
            # closing, the message is given back. Otherwise `keep` soon counts a failed attempt.
            reservation.is_interrupted = True

    def _fail(self, reservation: HeldReservation) -> None:
        """End a failed attempt with a retry, or with a dead letter if it was the last one.

        The client decides that for Apache's broker, and if the subscription has `retries_max`.
        Otherwise our broker applies the group's limit. A message whose reservation was lost
        (`dropped`) is never made a dead letter here, because another member may have it.
        """
        knows_limit = reservation.is_apache or self._options.retries_max is not None
        is_spent = (
            knows_limit and self._options.spent(reservation.attempt) and not reservation.dropped
        )
        self._end(
            reservation, ReservationAction.DEAD_LETTER if is_spent else ReservationAction.RETRY
        )

    def _end(self, reservation: HeldReservation, action: ReservationAction) -> None:
        """Queue the request that ends a reservation, which stays held until the request is over."""
        reservation.action = action
        reservation.is_interrupted = False
        if action is ReservationAction.GIVE_BACK:
            reservation.dropped = True
            reservation.delay_s = None
        self._updates.put(reservation)
        if reservation.lite_topic is not None and action is not ReservationAction.DEAD_LETTER:
            self._continue_sequence(reservation)

    def _continue_sequence(self, ended: HeldReservation) -> None:
        """Offer the next message of the lite topic to handlers, or give all the others back.

        The next one is offered only if `ended` was acknowledged or became a dead letter, neither
        reservation was lost (`dropped`), the next one has not expired, and the subscription is
        open. Otherwise the broker must deliver the rest again, to keep their order.
        """
        following = self._sequences.advance(ended)
        if following is None:
            return
        assert following.lite_topic is not None
        now = anyio.current_time()
        is_done = ended.action in (ReservationAction.ACK, ReservationAction.DEAD_LETTER)
        is_still_reserved = not ended.dropped and not following.dropped and now < following.expires
        if is_done and is_still_reserved and not self.is_closed:
            following.held.since = now
            self._waiting.append(following)
            self._member.changed()
            return
        self._give_back_followers(following.lite_topic)
        if following.action is ReservationAction.RENEW:
            self._end(following, ReservationAction.GIVE_BACK)

    def _give_back_followers(self, lite_topic: str) -> None:
        for follower in self._sequences.remove_followers(lite_topic):
            if follower.action is ReservationAction.RENEW:  # Otherwise `give_back` has ended it.
                self._end(follower, ReservationAction.GIVE_BACK)

    def _forget(self, reservation: HeldReservation) -> None:
        was_full = self.full
        del self._reservations[reservation]
        self._size -= reservation.held.message.size
        if was_full:
            self._wake_pollers()
        # Continue only after the request, so that dead letters are stored in order.
        if reservation.action is ReservationAction.DEAD_LETTER:
            self._continue_sequence(reservation)

    # ---- time and leaving

    async def keep(self) -> None:
        """Renew reservations when half over, and give back surplus messages, until cancelled."""
        lease_s = self._options.lease_s
        while True:
            await anyio.sleep(min(POLL_S, lease_s / 8))
            now = anyio.current_time()
            waiting = self._waiting
            # More messages wait here than tasks want, so the oldest go back for other members.
            while len(waiting) > self._wanted and waiting[0].held.since < now - SURPLUS_S:
                self._end(waiting.popleft(), ReservationAction.GIVE_BACK)
            for reservation in self._reservations:
                # The handler was cancelled and the subscription has outlived it: a failed attempt.
                if reservation.is_interrupted and not self.is_closed:
                    self._fail(reservation)
                elif not reservation.dropped and reservation.expires < now + lease_s / 2:
                    self._updates.put(reservation)

    def close(self) -> None:
        """Pop no more, and give back the messages that no handler has."""
        self.is_closed = True
        self._wake_pollers()
        while self._waiting:
            self._end(self._waiting.popleft(), ReservationAction.GIVE_BACK)

    async def give_back(self) -> None:
        """Give back all unsettled messages, and wait until the brokers know every outcome."""
        for reservation in self._reservations:
            if reservation.action is ReservationAction.RENEW:
                self._end(reservation, ReservationAction.GIVE_BACK)
        while len(self):
            await self._member.wait()
