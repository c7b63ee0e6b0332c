"""Registers a client, its producer group and its consumer groups at the brokers that it uses.

    add_producer, add_consumer, remove ──┐
    a connection was lost ───────────────┼──▶ wake ──▶ HEART_BEAT to each broker of the kept routes
    30 seconds passed ───────────────────┘

A broker forgets a client when their connection closes, so the client registers again as soon as a
connection was lost. A client that only produces registers at masters; one that consumes registers
at every replica, because it may read from slaves. Without a group nothing is sent.
"""

from collections.abc import Callable
from typing import Final, final

import anyio

from broker_trio.client.errors import ClientError
from broker_trio.client.events import Events, HeartbeatFailed
from broker_trio.client.options import Options
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.route_table import KnownRoutes
from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.heartbeat import ConsumerData, HeartbeatData, ProducerData
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.headers.client import UnregisterClientRequestHeader

RETRY_FIRST_S: Final = 1.0  # after a broker did not accept it; doubles up to the interval
GROUPS_MAX: Final = 256


@final
class Heartbeat:
    """The registration of one client. `run` is a task of its session."""

    def __init__(
        self, client_id: str, calls: Calls, routes: KnownRoutes, events: Events, options: Options
    ) -> None:
        self._client_id = client_id
        self._calls = calls
        self._routes = routes
        self._events = events
        self._options = options
        self._producers: dict[str, ProducerData] = {}
        self._consumers: dict[str, ConsumerData] = {}
        self._registered: set[str] = set()  # addresses of brokers
        self._requesting: set[str] = set()  # brokers that surely know this client as a producer
        self._failures = 0  # rounds in a row in which a broker did not accept it
        self._wake = anyio.Event()

    # ---- groups

    def add_producer(self, group: str) -> None:
        """Register a producer group from the next round on."""
        if group not in self._producers:
            self._check_room()
            self._producers[group] = ProducerData(group)
            self.wake()

    def add_consumer(self, data: ConsumerData) -> None:
        """Register a consumer group, or change its registration; `beat` sends it at once."""
        if self._consumers.get(data.group_name) != data:
            self._check_room()
            self._consumers[data.group_name] = data
            self.wake()

    async def register_producer(self, address: str, within_s: float) -> None:
        """Register the producer groups at one broker now, once for each connection."""
        if address not in self._requesting:
            beat = HeartbeatData(self._client_id, list(self._producers.values()))
            code = RequestCode.HEART_BEAT
            await self._calls.ask(address, code, None, body_of(beat), within_s=within_s)
            if self._calls.is_connected(address):  # else `lost` has been called already
                self._requesting.add(address)

    def _check_room(self) -> None:
        count = len(self._producers) + len(self._consumers)
        if count >= GROUPS_MAX:
            raise ClientError(f"{count} groups in one client, at most {GROUPS_MAX} are allowed")

    async def remove(self, group: str) -> None:
        """Unregister a consumer group at all brokers that respond."""
        if self._consumers.pop(group, None) is not None:
            await self._unregister(consumer=group)

    async def leave(self) -> None:
        """Unregister all groups."""
        for group in list(self._consumers):
            await self.remove(group)
        for group in list(self._producers):
            del self._producers[group]
            await self._unregister(producer=group)

    async def _unregister(
        self, *, producer: str | None = None, consumer: str | None = None
    ) -> None:
        header = UnregisterClientRequestHeader(
            client_id=self._client_id, producer_group=producer, consumer_group=consumer
        )

        async def unregister(address: str) -> None:
            try:
                await self._calls.ask(address, RequestCode.UNREGISTER_CLIENT, header)
            except ClientError as error:  # it forgets the client when the connection closes
                self._events.emit(HeartbeatFailed(address, str(error)))

        async with anyio.create_task_group() as group:
            for address in sorted(self._registered):
                group.start_soon(unregister, address)

    # ---- rounds

    def wake(self) -> None:
        """Begin the next round now."""
        self._wake.set()

    def lost(self, address: str) -> None:
        """Register again after a lost connection: the broker has forgotten the client."""
        self._requesting.discard(address)
        if address in self._registered:
            self._registered.discard(address)
            self.wake()

    def routes_changed(self) -> None:
        """Register at brokers that are new in the routes."""
        if not self._addresses() <= self._registered:
            self.wake()

    async def run(self) -> None:
        """Send heartbeats at every interval, after every change, and soon after a failure."""
        while True:
            with anyio.move_on_after(self._pause_s()):
                await self._wake.wait()
            self._wake = anyio.Event()
            await self.beat()
            if self._failures:  # each connection that a failing broker closes would begin a round
                await anyio.sleep(min(RETRY_FIRST_S, self._options.heartbeat_s))

    def _pause_s(self) -> float:
        if not self._failures:
            return self._options.heartbeat_s
        return min(RETRY_FIRST_S * 2.0 ** min(self._failures, 10), self._options.heartbeat_s)

    def _addresses(self) -> set[str]:
        if not self._producers and not self._consumers:
            return set()
        found: set[str] = set()
        for data in self._routes.brokers.values():
            if self._consumers:
                found.update(data.broker_addrs.values())
            elif data.master is not None:
                found.add(data.master)
        return found

    async def beat(self) -> list[ClientError]:
        """Send a heartbeat to every broker, and return the failures."""
        addresses = sorted(self._addresses())
        if not addresses:
            return []
        beat = HeartbeatData(
            client_id=self._client_id,
            producer_data_set=list(self._producers.values()),
            consumer_data_set=list(self._consumers.values()),
        )
        self._registered.intersection_update(addresses)
        self._requesting.intersection_update(addresses)
        failed: list[ClientError] = []

        async def register(address: str) -> None:
            try:
                await self._calls.ask(address, RequestCode.HEART_BEAT, None, body_of(beat))
            except ClientError as error:
                failed.append(error)
                self._registered.discard(address)
                self._events.emit(HeartbeatFailed(address, str(error)))
            else:
                self._registered.add(address)

        async with anyio.create_task_group() as group:
            for address in addresses:
                group.start_soon(register, address)
        self._failures = self._failures + 1 if failed else 0
        return failed


def body_of(beat: HeartbeatData) -> Callable[[Serialize], bytes]:
    """Encodes the heartbeat in the serialisation that a broker reads."""
    return lambda serialize: encode_body(beat, serialize)
