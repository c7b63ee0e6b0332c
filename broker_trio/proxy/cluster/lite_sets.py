"""Remembers the lite topics of each gRPC client, and keeps the same set at every master.

proxy/calls/lite.py passes the changes of a client's set here.

A master has the sets only in memory, and clients repeat theirs only every 30 s. So the proxy
repeats a set for its client: when a master refuses a pop because it lacks the set, and when the
proxy has a new connection to a master. A worker that has never had the client's whole set repeats
none, because another proxy may know more.

A change must reach the home of its lite topic (client/consume/lite/topics.py). Other brokers have
at most older messages of it, so one of them that is down gets the whole set later.
"""

from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, final

import trio

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.proxy.cluster.facts import ClusterFacts, KnownTopic
from broker_trio.proxy.cluster.masters import NOT_DURABLE, BrokerMasters, MasterAway
from broker_trio.proxy.shares import TenantShares
from broker_trio.proxy.status import CallRefused, StatusCode, refusal_of
from broker_trio.runtime.seams import Clock
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.lite.bodies import (
    COMPLETE_ADD,
    COMPLETE_REMOVE,
    PARTIAL_ADD,
    LiteSubscriptionChange,
    LiteSubscriptionChanges,
    OffsetOption,
)
from broker_trio.wire.pop.headers import ANY_QUEUE, NotificationRequestHeader

ENTRIES_MAX: Final = 500_000  # sets and their lite topics; one tenant may have 80 % of them
OTHER_BROKER_S: Final = 1.0  # how long a call waits for a broker that it can do without
REPEAT_S: Final = 3.0
OVERLAP_S: Final = 2.0  # a client's whole set may lack the changes of this period before it
ACTIVE_S: Final = 45.0  # time without a call after which a client may be dead
FORGOTTEN_S: Final = 180.0  # as at a master
SWEEP_S: Final = 10.0
CHECKS_AT_ONCE: Final = 32


class LiteClientKey(NamedTuple):
    """Identifies a lite consumer, as masters do."""

    group: str
    client_id: str


class RecentChange(NamedTuple):
    """A lite topic was added or removed at this time."""

    is_added: bool
    at: float


@final
class ClientLiteSet:
    """What one worker knows of one client's lite topics."""

    def __init__(self, key: LiteClientKey, parent: str, tenant: str) -> None:
        self.key = key
        self.parent = parent
        self.tenant = tenant
        self.names: set[str] = set()
        self.is_complete = False  # whether this worker has had the client's whole set
        self.lost: set[str] = set()
        """Lite topics that another member has taken. Node's client still lists them in its set."""
        self.recent: dict[str, RecentChange] = {}  # the oldest first
        self.outdated_at: set[str] = set()  # the brokers that have missed a change
        self.used_at = trio.current_time()
        self.counted_entries = 0
        self.lock = trio.Lock()  # changes reach the masters in the order of their calls

    def apply(self, action: str, names: Collection[str]) -> None:
        """Note a partial change."""
        now = trio.current_time()
        while self.recent and next(iter(self.recent.values())).at < now - OVERLAP_S:
            del self.recent[next(iter(self.recent))]
        for name in names:
            self.recent.pop(name, None)
            self.lost.discard(name)
            if action == PARTIAL_ADD:
                self.names.add(name)
                self.recent[name] = RecentChange(is_added=True, at=now)
            elif name in self.names:
                self.names.remove(name)
                self.recent[name] = RecentChange(is_added=False, at=now)

    def correct(self, given: Collection[str], began: float) -> set[str]:
        """The client's whole set, with the changes that it cannot have known when it sent it."""
        names = set(given)
        for name, change in self.recent.items():
            if change.at < began - OVERLAP_S:
                continue
            if change.is_added:
                names.add(name)
            else:
                names.discard(name)
        return names - self.lost

    def describe(
        self,
        action: str,
        names: Collection[str],
        version: int = 0,
        start: OffsetOption | None = None,
    ) -> LiteSubscriptionChange:
        return LiteSubscriptionChange(
            action=action,
            client_id=self.key.client_id,
            group=self.key.group,
            topic=self.parent,
            lite_topic_set=sorted(names),
            version=version,
            offset_option=start,
        )


@final
class ClientLiteSets:
    """The sets of the clients of one worker."""

    def __init__(self, masters: BrokerMasters, facts: ClusterFacts, clock: Clock) -> None:
        self._masters = masters
        self._facts = facts
        self._clock = clock
        self._sets: dict[LiteClientKey, ClientLiteSet] = {}
        self._shares = TenantShares()
        self._connected: set[str] = set()  # addresses whose masters are to be checked
        self._wake = trio.Event()

    def find(self, key: LiteClientKey) -> ClientLiteSet | None:
        """The set of a client that has just called."""
        found = self._sets.get(key)
        if found is not None:
            found.used_at = trio.current_time()
        return found

    def find_or_create(
        self, key: LiteClientKey, parent: str, tenant: str, more: int
    ) -> ClientLiteSet:
        """Return the client's set, which is created empty if it has none.

        Raises `CallRefused` unless the tenant (the client's account or address) has room for `more`
        lite topics in its share of `ENTRIES_MAX`. A new set takes one entry itself.
        """
        found = self.find(key)
        # The group has been bound to another parent topic since, so the old set is void.
        if found is not None and found.parent != parent:
            self._forget(found)
            found = None
        needed = more + 1 if found is None else more
        if needed > 0 and not self._shares.has_room(tenant, ENTRIES_MAX - needed + 1):
            text = (
                f"the proxy holds {self._shares.total} lite subscriptions, limit {ENTRIES_MAX} and "
                f"a share of that for {tenant}"
            )
            raise CallRefused(StatusCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED, text)
        if found is None:
            found = ClientLiteSet(key, parent, tenant)
            self._sets[key] = found
            self._recount(found)
        return found

    def _recount(self, lite_set: ClientLiteSet) -> None:
        is_kept = self._sets.get(lite_set.key) is lite_set
        entries = 1 + len(lite_set.names) + len(lite_set.lost) if is_kept else 0
        self._shares.add(lite_set.tenant, entries - lite_set.counted_entries)
        lite_set.counted_entries = entries

    def _forget(self, lite_set: ClientLiteSet) -> None:
        if self._sets.get(lite_set.key) is lite_set:
            del self._sets[lite_set.key]
        self._recount(lite_set)

    # -- the calls of clients ---------------------------------------------------------------------

    async def change(
        self,
        lite_set: ClientLiteSet,
        topic: KnownTopic,
        action: str,
        names: Collection[str],
        start: OffsetOption | None,
        deadline: float,
    ) -> None:
        """Add or remove lite topics. Raises `CallRefused` if a home refuses or is away."""
        version = self._clock.wall_ms()  # among exclusive subscribers the latest wins
        by_home: dict[str, list[str]] = {}
        for name in names:
            by_home.setdefault(topic.find_lite_home(name), []).append(name)
        async with lite_set.lock:
            for home, at_home in by_home.items():
                change = lite_set.describe(action, at_home, version, start)
                try:
                    await self._masters.retry(partial(self._send, home, change, deadline), deadline)
                except MasterAway:
                    lite_set.outdated_at.add(home)  # it may have made the change
                    raise
                lite_set.apply(action, at_home)
                self._recount(lite_set)
                others = [broker for broker in topic.readable if broker != home]
                await self._send_to_all(lite_set, others, change)

    async def replace(
        self, lite_set: ClientLiteSet, topic: KnownTopic, given: Collection[str], began: float
    ) -> None:
        """Take the client's whole set. Raises `CallRefused` if a master refuses it."""
        async with lite_set.lock:
            lite_set.lost.intersection_update(given)
            names = lite_set.correct(given, began)
            before = lite_set.names
            lite_set.names = names  # first, because masters report lost ones before they respond
            lite_set.outdated_at.clear()
            change = lite_set.describe(COMPLETE_ADD, names)
            refusals = await self._send_to_all(lite_set, topic.readable, change)
            if refusals:
                lite_set.names = before - lite_set.lost
            else:
                lite_set.is_complete = True
            self._recount(lite_set)
        if refusals:
            raise refusals[0]

    async def remove(self, lite_set: ClientLiteSet, topic: KnownTopic) -> None:
        """Forget a client's set, here and at the masters that respond."""
        async with lite_set.lock:
            self._forget(lite_set)
            change = lite_set.describe(COMPLETE_REMOVE, ())
            await self._send_to_all(lite_set, topic.readable, change)

    async def _send_to_all(
        self, lite_set: ClientLiteSet, brokers: list[str], change: LiteSubscriptionChange
    ) -> list[CallRefused]:
        """Try each broker once, and return the refusals. One that fails gets the set later."""
        refusals: list[CallRefused] = []
        deadline = trio.current_time() + OTHER_BROKER_S

        async def send_to(broker: str) -> None:
            try:
                await self._send(broker, change, deadline)
            except CallRefused as refusal:
                lite_set.outdated_at.add(broker)
                if not isinstance(refusal, MasterAway):
                    refusals.append(refusal)

        async with trio.open_nursery() as nursery:
            for broker in brokers:
                nursery.start_soon(send_to, broker)
        return refusals

    async def _send(self, broker: str, change: LiteSubscriptionChange, deadline: float) -> None:
        body = partial(encode_body, LiteSubscriptionChanges([change]))
        code = RequestCode.LITE_SUBSCRIPTION_CTL
        response = await self._masters.attempt(broker, code, None, deadline, body)
        if response.code == ResponseCode.SYSTEM_BUSY or response.code in NOT_DURABLE:
            raise MasterAway(broker, response.remark or "it is busy")
        if response.code:
            raise refusal_of(broker, response)

    # -- the needs of masters ---------------------------------------------------------------------

    async def repeat(self, lite_set: ClientLiteSet, broker: str) -> None:
        """Send the whole set to a broker that lacks it. Raises `CallRefused`."""
        async with lite_set.lock:
            if broker in lite_set.outdated_at and self._sets.get(lite_set.key) is lite_set:
                change = lite_set.describe(COMPLETE_ADD, lite_set.names)
                await self._send(broker, change, trio.current_time() + REPEAT_S)
                lite_set.outdated_at.discard(broker)

    def note_lost(self, key: LiteClientKey, lite_topic: str, address: str) -> bool:
        """A master has given the lite topic to another member. Returns whether to tell the client.

        Only its home decides. Two members that change it at once must not both give it up.
        """
        lite_set = self._sets.get(key)
        if lite_set is None:
            return True
        topic = self._facts.topics.peek(lite_set.parent)
        sender = self._masters.find_broker_at(address)
        if topic is not None and sender is not None and sender != topic.find_lite_home(lite_topic):
            return False
        if lite_topic in lite_set.names:
            lite_set.names.remove(lite_topic)
            lite_set.lost.add(lite_topic)
        lite_set.recent.pop(lite_topic, None)
        return True

    def check_soon(self, address: str) -> None:
        """Schedule a check of a new or reconnected master, which may lack the sets."""
        if self._sets:
            self._connected.add(address)
            self._wake.set()

    async def run(self) -> None:
        """Check new masters, and forget the sets of clients that are gone, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                with trio.move_on_after(SWEEP_S):
                    await self._wake.wait()
                self._wake = trio.Event()
                oldest = trio.current_time() - FORGOTTEN_S
                for lite_set in [one for one in self._sets.values() if one.used_at < oldest]:
                    self._forget(lite_set)
                for address in sorted(self._connected):
                    if (broker := self._masters.find_broker_at(address)) is not None:
                        nursery.start_soon(self._check_master, broker)
                self._connected.clear()

    async def _check_master(self, broker: str) -> None:
        """Send a master the sets of active clients that it lacks.

        A client's receives may go through another proxy, which does not know its set.
        """
        oldest = trio.current_time() - ACTIVE_S
        active = [one for one in self._sets.values() if one.is_complete and one.used_at >= oldest]
        deadline = trio.current_time() + ACTIVE_S

        async def check_some() -> None:
            while active and trio.current_time() < deadline:
                with suppress(CallRefused):  # the client's next receive or set gets the refusal
                    check = partial(self._repeat_if_unknown, active.pop(), broker)
                    await self._masters.retry(check, deadline)

        async with trio.open_nursery() as nursery:
            for _ in range(min(len(active), CHECKS_AT_ONCE)):
                nursery.start_soon(check_some)

    async def _repeat_if_unknown(self, lite_set: ClientLiteSet, broker: str) -> None:
        """Send a set only if the master has none, because the master's may be newer than ours."""
        topic = self._facts.topics.peek(lite_set.parent)
        if topic is not None and broker not in topic.readable:
            return
        header = NotificationRequestHeader(
            consumer_group=lite_set.key.group,
            topic=lite_set.parent,
            queue_id=ANY_QUEUE,
            poll_time=0,
            born_time=0,
            is_lite_consumer=True,
            client_id=lite_set.key.client_id,
            needs_subscription=True,
        )
        deadline = trio.current_time() + REPEAT_S
        response = await self._masters.attempt(broker, RequestCode.NOTIFICATION, header, deadline)
        if response.code == ResponseCode.SYSTEM_BUSY:
            raise MasterAway(broker, response.remark or "it is busy")
        if response.code == ResponseCode.SUBSCRIPTION_NOT_EXIST:
            lite_set.outdated_at.add(broker)
        await self.repeat(lite_set, broker)
