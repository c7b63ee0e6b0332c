"""Pops the topics of one subscription, with a task for each topic and broker.

    commit where a new group begins ─▶ wait for an idle task ─▶ pop ─┐
                                                 ▲───────────────────┘

These tasks are the *pollers*. An *idle task* is a task of the application that waits for a message.
A poller pops only for idle tasks, and puts the messages into `HeldReservations`.

While a broker has a backlog, its pops return at once. Such a pop claims the idle tasks that it
fetches for, so that other pollers do not fetch for them too. A long poll claims none, because an
empty topic would then starve all other topics.
"""

from collections.abc import Sequence
from typing import Final, final

import anyio

from broker_trio.client.consume.assignment import Assignment
from broker_trio.client.consume.lite.topics import SubscribedLiteTopics
from broker_trio.client.consume.membership import Backoff, Membership
from broker_trio.client.consume.pop.calls import PopCalls, PopResult
from broker_trio.client.consume.pop.held import HeldReservations
from broker_trio.client.consume.queues.offsets import MemberOffsets
from broker_trio.client.consume.queues.queue_puller import IDLE_S, QUICK_S
from broker_trio.client.consume.tag_filter import EVERYTHING
from broker_trio.client.consumer_events import PullFailed, PullRecovered
from broker_trio.client.errors import BrokerRefused, ClientError
from broker_trio.model.codes import ResponseCode
from broker_trio.model.route import MessageQueue
from broker_trio.wire.pop.headers import ANY_QUEUE, POP_COUNT_MAX

PAUSE_MAX_S: Final = 1.0
SET_IS_GONE: Final = (
    ResponseCode.SUBSCRIPTION_NOT_EXIST,
    ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
)


@final
class Pollers:
    """The pollers of one member, each keyed by topic, broker and the queue id `ANY_QUEUE`."""

    def __init__(
        self,
        member: Membership,
        reservations: HeldReservations,
        offsets: MemberOffsets,
        assignment: Assignment,
        lite_topics: SubscribedLiteTopics | None,
    ) -> None:
        self._member = member
        self._reservations = reservations
        self._offsets = offsets
        self._assignment = assignment
        self._lite_topics = lite_topics
        self._calls = PopCalls(member)
        self._queues: dict[str, Sequence[MessageQueue]] = {}
        self._begun: dict[MessageQueue, anyio.Event] = {}  # for each poller that runs

    @property
    def queues(self) -> list[MessageQueue]:
        return [queue for queues in self._queues.values() for queue in queues]

    def assign(self, topic: str, queues: Sequence[MessageQueue]) -> None:
        """Pop the topic at the brokers of these queues, and no longer at others."""
        self._queues[topic] = queues
        for queue in queues:
            source = MessageQueue(topic, queue.broker_name, ANY_QUEUE)
            if source not in self._begun and not self._reservations.is_closed:
                self._begun[source] = anyio.Event()
                self._member.session.start_soon(self._poll, source)

    async def wait_until_begun(self) -> None:
        """Wait until the group has an offset in every queue."""
        for event in list(self._begun.values()):
            await event.wait()

    def _queues_of(self, source: MessageQueue) -> list[MessageQueue]:
        return [one for one in self._queues[source.topic] if one.broker_name == source.broker_name]

    async def _poll(self, source: MessageQueue) -> None:
        """Pop at one broker, until the subscription ends or the broker loses the topic."""
        member = self._member
        begun = self._begun[source]
        backoff = Backoff(member.session, PAUSE_MAX_S)
        has_backlog = True
        while not self._reservations.is_closed and (queues := self._queues_of(source)):
            try:
                if begun.is_set():
                    has_backlog = await self._pop(source, has_backlog=has_backlog)
                else:
                    await self._begin(queues)
                    begun.set()
            except ClientError as error:
                member.note_read_error(source.topic, error)
                if not backoff.failures and not self._reservations.is_closed:
                    member.emit(PullFailed(member.group, source, str(error)))
                # The next pop is a long poll, so that a failing broker claims no idle tasks.
                has_backlog = False
                member.session.routes.suspect()
                await backoff.pause()
                continue
            if backoff.failures:
                backoff.reset()
                member.refusals.pop(source.topic, None)
                member.emit(PullRecovered(member.group, source))
        self._begun.pop(source).set()

    async def _begin(self, queues: list[MessageQueue]) -> None:
        """Tell one broker where the group begins, or which lite topics the member has."""
        if self._lite_topics is not None:
            await self._lite_topics.sync(queues[0].broker_name)
            return
        for queue in queues:
            await self._offsets.begin(queue, late=self._assignment.is_late(queue))

    async def _pop(self, source: MessageQueue, *, has_backlog: bool) -> bool:
        """Pop once; returns whether the broker has more."""
        reservations = self._reservations
        options = self._member.options
        count = min(await reservations.wait_for_demand(), POP_COUNT_MAX)
        # The subscription has closed.
        if not count:
            return False
        claimed = count if has_backlog else 0
        wait_s = 0.0 if has_backlog else options.hold_s
        asked = anyio.current_time()
        reservations.claim(claimed)
        try:
            if self._lite_topics is None:
                popped = await self._calls.pop(source.topic, source.broker_name, count, wait_s)
            else:
                popped = await self._pop_lite(self._lite_topics, source, count, wait_s)
        finally:
            reservations.claim(-claimed)
        wanted = options.filters.get(source.topic, EVERYTHING)
        for reservation in popped.reservations:
            # Apache's broker compares only the hashes of tags, so its messages are filtered again.
            # Those of our broker are not: it compares exactly, and a redelivery that matched the
            # group's previous filter must still be handled.
            matches = not reservation.is_apache or bool(wanted.only([reservation.held.message]))
            reservations.add(reservation, matches=matches)
        if popped.reservations:
            self._member.changed()
        # A long poll came back empty at once. Pause, or this would be a busy loop.
        elif wait_s and anyio.current_time() - asked < QUICK_S:
            await anyio.sleep(IDLE_S)
        return popped.has_more

    async def _pop_lite(
        self, lite_topics: SubscribedLiteTopics, source: MessageQueue, count: int, wait_s: float
    ) -> PopResult:
        broker_name = source.broker_name
        await lite_topics.sync(broker_name)
        try:
            popped = await self._calls.pop_lite(source.topic, broker_name, count, wait_s)
        except BrokerRefused as refusal:
            if refusal.code not in SET_IS_GONE:
                raise
            if self._reservations.is_closed:
                return PopResult([], has_more=False)
            # The broker does not know this member's lite topics, as after a failover or a restart.
            # Send them again, and repeat the pop.
            lite_topics.note_outdated(broker_name)
            await lite_topics.sync(broker_name)
            popped = await self._calls.pop_lite(source.topic, broker_name, count, 0.0)
        wanted = []
        for reservation in popped.reservations:
            if lite_topics.wants(reservation.lite_topic or ""):
                wanted.append(reservation)
            else:
                self._reservations.refuse(reservation)
                lite_topics.note_outdated(broker_name)
        return PopResult(wanted, popped.has_more)
