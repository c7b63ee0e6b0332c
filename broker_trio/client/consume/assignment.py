"""Finds the queues that a group's member reads, from routes and the brokers' member lists.

    each topic:  route                      ──▶ queues ─┐
                 GET_CONSUMER_LIST_BY_GROUP ──▶ members ┴─ strategy ──▶ own queues

A subscription calls `poll` at each rebalance.

In the modes broadcast and pop every member reads all queues. All members ask the first broker in
alphabetical order before the others, so that they calculate with the same list. While a topic has
no route, or no broker lists this member yet, its queues stay as they are, and the next poll comes
soon.
"""

from contextlib import suppress
from typing import Final, NamedTuple, final

import anyio

from broker_trio.client.consume.membership import Membership
from broker_trio.client.consume.queues.handover import QueueHandover
from broker_trio.client.consume.rebalance import share_of
from broker_trio.client.consumer_events import SubscriptionsDiffer, TopicMissing
from broker_trio.client.errors import ClientError, NoRoute, Unreachable
from broker_trio.client.routes.nameservers import read_queues, readable_address
from broker_trio.model.names import is_retry
from broker_trio.model.route import MessageQueue, TopicRouteData

MISSING_S: Final = 1.0  # between two requests for a topic that does not exist yet


class OwnQueues(NamedTuple):
    """This member's queues by topic.

    `complete` is False if a topic's queues could not be determined. Such a topic is missing from
    `by_topic`, and the member keeps the queues that it has.
    """

    by_topic: dict[str, list[MessageQueue]]
    complete: bool


@final
class Assignment:
    """Finds the queues of one member, and remembers which ones existed when it joined."""

    def __init__(self, member: Membership, handover: QueueHandover | None = None) -> None:
        self._member = member
        self._handover = handover
        self._first: dict[str, frozenset[MessageQueue]] = {}
        # Topics without a route. The value is True if the lookup failed with `NoRoute`.
        self._missing: dict[str, bool] = {}
        self._silent = False  # whether no nameserver responded to the last request
        self._disagreement: str | None = None  # How the members' subscriptions differ, if they do.

    @property
    def missing_topics(self) -> list[str]:
        return list(self._missing)

    def is_late(self, queue: MessageQueue) -> bool:
        """Whether the queue was missing when the member joined: new, or on a lost broker."""
        return queue not in self._first.get(queue.topic, frozenset())

    async def poll(self) -> OwnQueues:
        """Find this member's queues in all topics. A failure makes the result incomplete."""
        by_topic: dict[str, list[MessageQueue]] = {}
        complete = True
        self._disagreement = None
        session = self._member.session
        for topic in self._member.options.topics:
            if not complete and self._silent and session.routes.known(topic) is None:
                continue  # no nameserver responds, and each further request would take seconds
            found = await self._poll_one(topic)
            if found is None:
                complete = False
            else:
                by_topic[topic] = found
        if self._disagreement:
            self._member.emit(SubscriptionsDiffer(self._member.group, self._disagreement))
        return OwnQueues(by_topic, complete)

    async def find_missing(self) -> None:
        """Ask for the routes of unknown topics, until cancelled. A new one causes a rebalance."""
        while True:
            await anyio.sleep(MISSING_S)
            for topic in [topic for topic, is_unknown in self._missing.items() if is_unknown]:
                with suppress(ClientError):  # `poll` reports it
                    await self._member.session.routes.get(topic)

    async def _poll_one(self, topic: str) -> list[MessageQueue] | None:
        member = self._member
        self._silent = False
        try:
            route = await member.session.routes.get(topic)
        except ClientError as error:
            self._silent = isinstance(error, Unreachable)
            self._note_missing(topic, error)
            return None
        self._missing.pop(topic, None)
        queues = read_queues(topic, route)
        self._first.setdefault(topic, frozenset(queues))
        if member.options.broadcast or member.options.pops:
            return queues
        members = await self._members(route)
        if members is None:
            return None
        if self._handover is not None:
            self._handover.listed(topic, queues, members)
        return share_of(member.options.strategy, member.session.client_id, queues, members)

    def _note_missing(self, topic: str, error: Exception) -> None:
        self._first.setdefault(topic, frozenset())
        if is_retry(topic):
            return
        if topic not in self._missing:
            self._member.emit(TopicMissing(self._member.group, topic, str(error)))
        self._missing[topic] = isinstance(error, NoRoute)

    async def _members(self, route: TopicRouteData) -> list[str] | None:
        """Fetch the group's members from the first broker that knows this client, if any does."""
        member = self._member
        for data in sorted(route.broker_datas, key=lambda data: data.broker_name):
            address = readable_address(data)
            if address is None:
                continue
            try:
                members, disagreement, is_resting = await member.calls.members(address)
            except ClientError:
                continue
            if member.session.client_id in members or is_resting:
                self._disagreement = self._disagreement or disagreement
                return members
        member.session.heartbeat.wake()  # No broker lists us, as after a restart: register again.
        return None
