"""Keeps the set of lite topics that a member subscribes to in sync with the brokers.

`LiteSubscription.add` and `remove` change the set.

Each master of the parent topic holds the set, but only in memory. After a restart or a failover the
master refuses the next pop, and the poller sends the whole set again.

Adding or removing a lite topic must succeed at its *home*: the broker to which producers send its
messages. Other brokers can only have older messages of that lite topic. So a change does not fail
if one of them is down; that broker gets the whole set later.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final, final

import anyio

from broker_trio.client.consume.membership import Backoff, Membership
from broker_trio.client.consumer_events import LiteTopicLost
from broker_trio.client.errors import BrokerRefused, ClientError, Unreachable
from broker_trio.client.produce.receipt import STORED
from broker_trio.client.routes.key_queues import KeyQueueLists
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.route import TopicRouteData
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.lite.bodies import (
    COMPLETE_ADD,
    COMPLETE_REMOVE,
    PARTIAL_ADD,
    PARTIAL_REMOVE,
    LiteSubscriptionChange,
    LiteSubscriptionChanges,
    OffsetOption,
)

PAUSE_MAX_S: Final = 0.5
OTHER_BROKER_S: Final = 1.0  # how long a change waits for a broker that is not its home
NOT_DURABLE_YET: Final = STORED - {ResponseCode.SUCCESS}
NOT_OUR_BROKER: Final = "is Apache's broker: this client consumes lite topics only from broker-trio"


@final
class SubscribedLiteTopics:
    """The lite topics of one member. `on_removed` is called for each that leaves the set."""

    def __init__(self, member: Membership, on_removed: Callable[[str], None]) -> None:
        self._member = member
        self._session = member.session
        self._on_removed = on_removed
        self.parent = member.options.topics[0]
        self.names = set(member.options.lite_topics or ())
        self.has_subscribed = bool(self.names)  # Never true in a wildcard group.
        self._first_names = frozenset(self.names)
        self._joined_ms = member.session.wall_ms()
        self._claimed_at: set[str] = set()  # Brokers that have accepted the initial set.
        self._synced: set[str] = set()  # the brokers that have the set, as far as we know
        self.accepted = anyio.Event()  # set once a broker has had the set
        self._adding: list[Collection[str]] = []
        self._locks = defaultdict[str, anyio.Lock](anyio.Lock)  # One request at a time per broker.
        self._queues = KeyQueueLists()

    def wants(self, lite_topic: str) -> bool:
        """Whether a popped message is for this member. A pop may overlap a change of the set."""
        return not self.has_subscribed or lite_topic in self.names or self._is_adding(lite_topic)

    def _is_adding(self, lite_topic: str) -> bool:
        return any(lite_topic in names for names in self._adding)

    # ---- the whole set

    def note_outdated(self, broker_name: str) -> None:
        """Make the next `sync` send this broker the whole set."""
        self._synced.discard(broker_name)

    async def sync(self, broker_name: str) -> None:
        """Send the whole set, unless the broker has it. Raises `ClientError`."""
        if broker_name in self._synced:
            return
        async with self._locks[broker_name]:
            changes = [self._describe(COMPLETE_ADD, self.names)]
            first_names = self._first_names & self.names
            if first_names and broker_name not in self._claimed_at:
                # Only a partial change takes a lite topic from its exclusive subscriber.
                changes.insert(0, self._describe(PARTIAL_ADD, first_names, self._joined_ms))
            # Before sending, so that a concurrent `note_outdated` is not overwritten.
            self._synced.add(broker_name)
            try:
                await self._send(broker_name, changes)
            except BaseException:
                self.note_outdated(broker_name)
                raise
            self._claimed_at.add(broker_name)
            self.accepted.set()

    async def join(self) -> None:
        """Send the initial set. Raises permanent errors; the pollers retry temporary ones."""
        route = self._session.routes.known(self.parent)
        for broker_name in _list_brokers(route) if route else ():
            try:
                await self.sync(broker_name)
            except ClientError as error:
                if not _is_temporary(error):
                    raise

    async def leave(self) -> None:
        """Remove the set at the brokers that respond. The others forget it after some minutes."""

        async def remove_at(broker_name: str) -> None:
            with anyio.move_on_after(OTHER_BROKER_S), suppress(ClientError):
                await self._send(broker_name, [self._describe(COMPLETE_REMOVE, ())])

        async with anyio.create_task_group() as tasks:
            for broker_name in sorted(self._claimed_at):
                tasks.start_soon(remove_at, broker_name)

    # ---- changes

    async def add(self, names: Sequence[str], start: OffsetOption | None, timeout_s: float) -> None:
        """Subscribe to these lite topics.

        Raises `ClientError`. The lite topics whose home has accepted them stay in the set.
        """
        self._adding.append(names)
        try:
            await self._change(PARTIAL_ADD, names, start, timeout_s)
        finally:
            self._adding.remove(names)

    async def remove(self, names: Sequence[str], timeout_s: float) -> None:
        """Unsubscribe from these lite topics.

        Handlers stop getting their messages at once. Raises `ClientError` if a home has not
        confirmed the change.
        """
        subscribed = [name for name in names if name in self.names]
        for name in subscribed:
            self._drop(name)
        await self._change(PARTIAL_REMOVE, subscribed, None, timeout_s)

    def note_lost(self, lite_topic: str, address: str) -> None:
        """Handle a master's notice that another member has taken an exclusive lite topic.

        Only a notice from the lite topic's home counts. If two members subscribe at the same time,
        two brokers may choose different winners, and both members would give it up.
        """
        route = self._session.routes.known(self.parent)
        if route is None:
            return
        home = self._find_home(route, lite_topic)
        if self._is_adding(lite_topic):
            # We cannot tell whether the notice is older than our `add`. Send the whole set again:
            # if we have really lost the lite topic, the broker repeats the notice.
            self.note_outdated(home)
            return
        if lite_topic not in self.names:
            return
        others = [data for data in route.broker_datas if data.broker_name != home]
        if any(address in data.broker_addrs.values() for data in others):
            return
        self._drop(lite_topic)
        for data in others:
            self.note_outdated(data.broker_name)
        self._member.emit(LiteTopicLost(self._member.group, self.parent, lite_topic))

    def _drop(self, lite_topic: str) -> None:
        self.names.discard(lite_topic)
        self._on_removed(lite_topic)

    async def _change(
        self, action: str, names: Sequence[str], start: OffsetOption | None, timeout_s: float
    ) -> None:
        version = self._session.wall_ms()  # among exclusive subscribers the latest wins
        last_error: ClientError = Unreachable(self.parent, "no response in time", sent=True)
        backoff = Backoff(self._session, PAUSE_MAX_S)
        left = list(names)
        with anyio.move_on_after(timeout_s):
            while left:
                try:
                    left = await self._change_at_next_home(action, left, start, version)
                except ClientError as error:
                    if not _is_temporary(error):
                        raise
                    last_error = error
                    self._session.routes.suspect()
                    await backoff.pause()
        if left:
            raise last_error

    async def _change_at_next_home(
        self, action: str, names: list[str], start: OffsetOption | None, version: int
    ) -> list[str]:
        """Change the lite topics that share the home of `names[0]`; return the remaining names."""
        route = await self._session.routes.get(self.parent)
        homes = {name: self._find_home(route, name) for name in names}
        home = homes[names[0]]
        at_home = [name for name in names if homes[name] == home]
        change = self._describe(action, at_home, version, start)
        await self._change_at(home, change)
        for broker_name in _list_brokers(route):
            if broker_name != home:
                await self._change_if_synced(broker_name, change)
        return [name for name in names if homes[name] != home]

    async def _change_at(self, home: str, change: LiteSubscriptionChange) -> None:
        try:
            async with self._locks[home]:
                await self._send(home, [change])
                if change.action == PARTIAL_ADD:
                    self.names.update(change.lite_topic_set)
                    self.has_subscribed = True
        except BaseException:  # also a cancellation: the broker may have made the change, or not
            self.note_outdated(home)
            raise

    async def _change_if_synced(self, broker_name: str, change: LiteSubscriptionChange) -> None:
        if broker_name not in self._synced:
            return
        is_done = False
        try:
            with anyio.move_on_after(OTHER_BROKER_S), suppress(ClientError):  # pops report it
                async with self._locks[broker_name]:
                    await self._send(broker_name, [change])
                is_done = True
        finally:
            if not is_done:
                self.note_outdated(broker_name)

    def _find_home(self, route: TopicRouteData, lite_topic: str) -> str:
        """Return a lite topic's home, or the first broker if the parent has no writable queue."""
        queue = self._queues.find_lite_queue(self.parent, route, lite_topic, anyio.current_time())
        return min(_list_brokers(route), default="") if queue is None else queue.broker_name

    # ---- requests

    def _describe(
        self,
        action: str,
        names: Collection[str],
        version: int = 0,
        start: OffsetOption | None = None,
    ) -> LiteSubscriptionChange:
        expects_wildcard = self._member.options.expects_wildcard and not self.has_subscribed
        return LiteSubscriptionChange(
            action=action,
            client_id=self._session.client_id,
            group=self._member.group,
            topic=self.parent,
            lite_topic_set=sorted(names),
            version=version,
            offset_option=start,
            wants_all=True if expects_wildcard and action == COMPLETE_ADD else None,
        )

    async def _send(self, broker_name: str, changes: list[LiteSubscriptionChange]) -> None:
        address = await self._session.broker_address(broker_name)

        def encode(serialize: Serialize) -> bytes:
            if serialize is not Serialize.CBOR:  # Apache's broker would misread our acks.
                raise ClientError(f"{address} {NOT_OUR_BROKER}")
            return encode_body(LiteSubscriptionChanges(changes), serialize)

        code = RequestCode.LITE_SUBSCRIPTION_CTL
        response = await self._session.calls.ask(address, code, body=encode)
        if response.remark:
            self._member.log.advise(response.remark, anyio.current_time())


def _list_brokers(route: TopicRouteData) -> list[str]:
    return sorted(data.broker_name for data in route.queue_datas if data.readable)


def _is_temporary(error: ClientError) -> bool:
    """Whether the same request may succeed soon, such as after a failover."""
    if isinstance(error, BrokerRefused) and error.code in NOT_DURABLE_YET:
        return True
    return error.retriable or error.unknown
