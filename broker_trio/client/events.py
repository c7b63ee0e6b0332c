"""The events that a client reports to its program, and their delivery to listeners.

    parts of the client ──emit──▶ Events ──▶ a queue for each `async for event in mq.events()`

The queues are bounded. A listener that is too slow loses the oldest events, and `EventsDropped`
says how many. A stream needs no closing: it is forgotten with its last reference.
consumer_events.py has the events of subscriptions.
"""

import weakref
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self, final

import anyio

from broker_trio.model.route import MessageQueue


@dataclass(frozen=True, slots=True)
class Event:
    """The base class of all events."""


@dataclass(frozen=True, slots=True)
class Disconnected(Event):
    """A connection was lost; the next request to this address connects again."""

    address: str


@dataclass(frozen=True, slots=True)
class Reconnected(Event):
    """An address whose connection was lost is connected again."""

    address: str


@dataclass(frozen=True, slots=True)
class BrokerSuspected(Event):
    """A send to this broker failed: for `avoided_s` seconds sends prefer other brokers."""

    broker_name: str
    avoided_s: float
    cause: str


@dataclass(frozen=True, slots=True)
class BrokerTrusted(Event):
    """A suspected broker stored a message, so sends no longer avoid it."""

    broker_name: str


@dataclass(frozen=True, slots=True)
class RouteChanged(Event):
    """The queues or brokers of a topic changed, or became known."""

    topic: str


@dataclass(frozen=True, slots=True)
class RouteLost(Event):
    """No nameserver knows the topic any longer."""

    topic: str
    cause: str


@dataclass(frozen=True, slots=True)
class NameserversLost(Event):
    """No nameserver responds. The client continues with its cached routes."""

    cause: str


@dataclass(frozen=True, slots=True)
class NameserversBack(Event):
    """A nameserver responds again."""

    address: str


@dataclass(frozen=True, slots=True)
class HeartbeatFailed(Event):
    """A broker did not accept the client's heartbeat, which is sent again soon."""

    address: str
    cause: str


@dataclass(frozen=True, slots=True)
class SendIncomplete(Event):
    """A send returned a receipt with this `status` that is not `complete`: it may be lost."""

    topic: str
    message_id: str
    status: str


@dataclass(frozen=True, slots=True)
class TransactionUndecided(Event):
    """A decision did not reach its broker, or a check found none. The broker will ask again."""

    message_id: str
    cause: str


@dataclass(frozen=True, slots=True)
class TracesDropped(Event):
    """The trace topic may lack `count` trace records. No message is affected."""

    count: int
    cause: str


@dataclass(frozen=True, slots=True)
class Rebalanced(Event):
    """The group's queues were rebalanced: this client now consumes these `queues` of the topic."""

    group: str
    topic: str
    queues: tuple[MessageQueue, ...]


@dataclass(frozen=True, slots=True)
class EventsDropped(Event):
    """The listener was too slow: `count` events before the next one are missing."""

    count: int


@final
class EventStream:
    """Iterates over a client's events until the client is closed."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._waiting: deque[Event] = deque()
        self._dropped = 0
        self._closed = False
        self._news = anyio.Event()

    def put(self, event: Event) -> None:
        if len(self._waiting) >= self._limit:
            self._waiting.popleft()
            self._dropped += 1
        self._waiting.append(event)
        self._news.set()

    def close(self) -> None:
        self._closed = True
        self._news.set()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        while not self._waiting:
            if self._closed:
                raise StopAsyncIteration
            if self._news.is_set():  # else other readers may wait for it too
                self._news = anyio.Event()
            await self._news.wait()
        if self._dropped:
            dropped = self._dropped
            self._dropped = 0
            return EventsDropped(dropped)
        return self._waiting.popleft()


@final
class Events:
    """Passes each event of a client to all its streams, and to `on_event` of the options."""

    def __init__(self, limit: int, on_event: Callable[[Event], None] | None = None) -> None:
        self._limit = limit
        self._on_event = on_event
        self._streams: weakref.WeakSet[EventStream] = weakref.WeakSet()

    def emit(self, event: Event) -> None:
        if self._on_event is not None:
            self._on_event(event)
        for stream in self._streams:
            stream.put(event)

    def listen(self) -> EventStream:
        stream = EventStream(self._limit)
        self._streams.add(stream)
        return stream

    def close(self) -> None:
        for stream in self._streams:
            stream.close()
