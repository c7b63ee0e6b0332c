"""Simulates a consumer, which pulls every queue, notes the messages and commits its offsets.

The consumer starts at its group's offset and returns there after every error, so it rereads
uncommitted messages. A message whose handler fails is sent back for a retry. The consumer keeps
running whatever happens to the cluster, and can be killed like any node.

Scenarios start it with `go`, on a node of its own. It writes each delivery and send-back to the
cluster's history, which the checkers judge at the end. The only thing that it judges itself is I16:
no reader gets a damaged message.
"""

from collections.abc import Callable
from typing import Final, final

import trio

from broker_trio.client.consume.group_calls import GroupCalls, readable
from broker_trio.client.errors import BrokerRefused, NoAnswer, NoRoute
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.message import MessageExt
from broker_trio.model.route import MessageQueue
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.sim.world import Node
from broker_trio.store.store import Store
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.cluster.history import SimDelivery, SimSendBack
from tests.simulator.cluster.producer import CALL_S, PAUSE_S

HOLD_MS: Final = 5_000  # how long a broker may hold a pull that finds no message
REFRESH_S: Final = 2.0  # between two requests for new queues, once every topic was found
TROUBLE: Final = (BrokerRefused, NoAnswer, NoRoute, Unreachable)  # errors that faults may cause

Handle = Callable[[SimDelivery], int | None]
"""Handles a message: None if it succeeds, or the delay level at which the message is sent back."""


def handled(_: SimDelivery) -> int | None:
    """The default handler, which succeeds for every message."""
    return None


def group_of(consumer: str) -> str:
    """The group of a simulated consumer."""
    return f"cg-{consumer}"


async def first_offset(group: GroupCalls, address: str, queue: MessageQueue) -> int:
    """The group's committed offset, or else that of the queue's first message."""
    committed = await group.committed(address, queue)
    return await group.begin(address, queue) if committed is None else committed


@final
class SimConsumer:
    """A consumer group with one consumer, which reads every queue of some topics."""

    def __init__(
        self,
        cluster: SimCluster,
        name: str,
        topics: tuple[str, ...],
        *,
        handle: Handle = handled,
        retries_max: int = 16,
        hold_ms: int = HOLD_MS,
    ) -> None:
        """`topics` may include its retry topic, `retry_topic(group)`.

        A message that is sent back after `retries_max` retries becomes a dead letter.
        """
        self.name = name
        self.group = group_of(name)
        self.topics = topics
        self.retries_max = retries_max
        self.reached: dict[tuple[str, str, int], int] = {}  # queue to the next offset to pull
        self._cluster = cluster
        self._handle = handle
        self._hold_ms = hold_ms
        self.node = cluster.world.node(name, self._main)

    def go(self) -> None:
        self.node.start()

    def has_read(self, broker: str, store: Store) -> bool:
        """Whether it has read every queue of its topics on a broker to its end."""
        return all(
            self.reached.get((broker, topic, queue.queue_id), 0) >= queue.max_offset
            for topic in self.topics
            for queue in store.queues.queues_of(topic)
        )

    async def _main(self, node: Node) -> None:
        async with (
            RemotingClient(self._cluster.dial(node.network)) as client,
            trio.open_nursery() as nursery,
        ):
            calls = Calls(client, timeout_s=CALL_S)
            nameservers = Nameservers(calls, self._cluster.nameserver_addresses)
            group = GroupCalls(calls, self.group)
            known: dict[MessageQueue, str] = {}  # to the master's address, which may change
            while True:  # topics and routes may come at any time
                for topic in self.topics:
                    await self._find(topic, known, nameservers, group, nursery)
                found = {queue.topic for queue in known}
                await trio.sleep(PAUSE_S if found < set(self.topics) else REFRESH_S)

    async def _find(
        self,
        topic: str,
        known: dict[MessageQueue, str],
        nameservers: Nameservers,
        group: GroupCalls,
        nursery: trio.Nursery,
    ) -> None:
        """Begin to read new queues of a topic."""
        try:
            queues = readable(topic, await nameservers.route(topic))
        except TROUBLE:
            return
        new = [queue for queue in queues if queue not in known]
        known.update(queues)
        for queue in new:
            nursery.start_soon(self._read, group, queue, known)

    async def _read(
        self, group: GroupCalls, queue: MessageQueue, known: dict[MessageQueue, str]
    ) -> None:
        """Pull one queue for ever. `known` has the address of its master, which `_find` updates.

        An `offset` of -1 means that the next round must first ask for the group's offset.
        """
        offset = -1
        address = ""
        while True:
            if address != known[queue]:
                offset = -1  # a new master may have another group offset
                address = known[queue]
            try:
                if offset < 0:
                    offset = await first_offset(group, address, queue)
                pulled = await group.pull(address, queue, offset, wait_ms=self._hold_ms)
                for message in pulled.messages:
                    got = self._note(queue, message)
                    level = self._handle(got)
                    if level is not None:
                        await self._send_back(group, address, message, level)
                moved = pulled.next_offset != offset
                offset = pulled.next_offset
                self.reached[queue.broker_name, queue.topic, queue.queue_id] = offset
                if moved:
                    await group.commit(address, queue, offset)
            except RemoteProtocolError as error:
                raise Violation(
                    "I16", f"{self.name} was served bytes of {queue}: {error}"
                ) from error
            except TROUBLE as error:
                self._cluster.world.log("trouble", self.name, type(error).__name__)
                offset = -1  # go on at the group's offset, as a client that rebalanced
                await trio.sleep(PAUSE_S)

    def _note(self, queue: MessageQueue, message: MessageExt) -> SimDelivery:
        got = SimDelivery(
            consumer=self.name,
            broker=queue.broker_name,
            topic=message.topic,
            queue_id=message.queue_id,
            offset=message.queue_offset,
            physical_offset=message.physical_offset,
            body=message.body,
            at=trio.current_time(),
            store_ms=message.store_timestamp_ms,
            reconsume_times=message.reconsume_times,
        )
        self._cluster.history.deliveries.append(got)
        position = (queue.broker_name, message.topic, message.queue_id, message.queue_offset)
        self._cluster.world.log("got", self.name, *position)
        return got

    async def _send_back(
        self, group: GroupCalls, address: str, message: MessageExt, level: int
    ) -> None:
        began = trio.current_time()
        accepted = False
        try:
            await group.send_back(address, message, level, retries_max=self.retries_max)
            accepted = True
        finally:
            ended = trio.current_time()
            times = message.reconsume_times
            self._cluster.history.send_backs.append(
                SimSendBack(
                    self.name, self.group, message.body, times, level, began, ended, accepted
                )
            )
            self._cluster.world.log("back", self.name, message.queue_offset, level, accepted)
