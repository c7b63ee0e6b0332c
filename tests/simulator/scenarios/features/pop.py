"""Simulates pop consumers under faults, and checks that no message is lost or repeated wrongly.

One group shares messages freely, and one consumes each queue in order. A `PopBook` for each group
checks every response (invariants I39 to I41).

Consumers acknowledge, refuse or drop messages at random, and some messages always fail. Large
messages fill segments meanwhile, so that brokers write snapshots of their reservations.

`alone` runs the workload `_popping` at one broker, and `in_pair` at a master and slave with
automatic failover. Both pass it `faults`, which injects faults and returns once all is repaired. A
message's *fate* is its entry in the book, with the times between which its reservation ends. The
invariants are:

    I39   each stored message is acknowledged by a consumer, or becomes a dead letter
    I40   a message comes again when its reservation ends, and not after its ack
    I41   an ordered queue has one consumer at a time, who gets its messages in order
"""

from contextlib import suppress
from math import inf
from typing import Final, final

import trio

from broker_trio.broker.pop.table import ReservationTable
from broker_trio.client.errors import ClientError
from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.names import dlq_topic
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import Header, from_ext, to_ext
from broker_trio.wire.pop.handles import PoppedMessage, popped_messages
from broker_trio.wire.pop.headers import (
    ANY_QUEUE,
    FROM_FIRST,
    AckMessageRequestHeader,
    ChangeInvisibleTimeRequestHeader,
    PopMessageRequestHeader,
    PopMessageResponseHeader,
)
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.popped import PopBook
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, SimCluster, sound
from tests.simulator.scenarios.features.run import (
    PAUSE_S,
    RECEIVER,
    SENDER,
    Faults,
    alone,
    client_on,
    in_pair,
    repeat_during,
)
from tests.simulator.scenarios.features.timers import stored_messages

TOPIC = "jobs"
SHARED = "shared"
ORDERED = "ordered"
QUEUES: Final = 2
WORKERS: Final = 2  # of each group
POLL_S = 1.0
CALL_S = 2.0
INVISIBLE_S: Final = {SHARED: 2.5, ORDERED: 5.0}  # longer than a call, so no response is stale
ATTEMPTS: Final = {SHARED: 3, ORDERED: 1_000}
CALM_STEPS: Final = 15  # sends before the first fault
POISON: Final = b"!"  # ends the body of a message that the shared group always refuses


async def pop(world: World, *, plant: Plant = sound) -> PassedRun:
    """Pop consumption, at one broker under faults."""
    return await alone(world, plant, _popping)


async def pair_pop(world: World, *, plant: Plant = sound) -> PassedRun:
    """Pop consumption, at an automatic pair under faults."""
    return await in_pair(world, plant, _popping)


@final
class SimPopper:
    """One consumer. After a failure it tries the other replica, be that master or not."""

    def __init__(
        self, cluster: SimCluster, remoting: RemotingClient, group: str, name: str, book: PopBook
    ) -> None:
        self._remoting = remoting
        self._group = group
        self._name = name
        self._book = book
        self._addresses = [f"{host}:{BROKER_PORT}" for host in cluster.broker_names]
        self._rng = cluster.world.rng(f"popper/{name}")
        self.is_diligent = False  # set after the faults: it stops failing at random

    async def _ask(self, code: RequestCode, header: Header) -> Command | None:
        """Return the master's response, or None."""
        with suppress(Unreachable, TimeoutError):
            deadline = trio.current_time() + CALL_S
            response = await self._remoting.call(
                self._addresses[0], Command(code, ext=to_ext(header)), deadline
            )
            if response.code in {0, ResponseCode.NO_MESSAGE, ResponseCode.POLLING_TIMEOUT}:
                return response
        self._addresses.reverse()
        await trio.sleep(PAUSE_S)
        return None

    async def run(self) -> None:
        responses = 0
        book = self._book
        invisible_s = INVISIBLE_S[self._group]
        while True:
            asked_s = trio.current_time()
            header = PopMessageRequestHeader(
                consumer_group=self._group, topic=TOPIC, queue_id=ANY_QUEUE, max_msg_nums=3,
                invisible_time=int(invisible_s * 1_000), poll_time=int(POLL_S * 1_000), born_time=0,
                init_mode=FROM_FIRST, order=book.is_ordered, attempt_id=f"{self._name}/{responses}",
                max_attempts=ATTEMPTS[self._group],
            )  # fmt: skip
            if (response := await self._ask(RequestCode.POP_MESSAGE, header)) is None:
                continue
            responses += 1
            popped = popped_messages(
                from_ext(response.ext, PopMessageResponseHeader), response.body, ""
            )
            book.got(popped, asked_s, invisible_s)
            await self._work(popped)

    async def _work(self, popped: list[PoppedMessage]) -> None:
        """Drop, refuse or acknowledge each message, at random until the faults are over.

        A dropped message gets no response, so its reservation runs out. A refused one has its
        reservation shortened. The shared group always refuses a `POISON` message. The ordered group
        stops at its first failure, and drops or refuses the rest of the batch too.
        """
        book = self._book
        for index, one in enumerate(popped):
            chance = 1.0 if self.is_diligent else self._rng.random()
            if book.is_ordered:
                await trio.sleep(self._rng.choice((0.0, 0.2)))
            elif one.attempt >= ATTEMPTS[SHARED]:
                # This is its last attempt, so the book must not expect it again.
                book.fate(one).until_s = inf
            if chance < 0.1:
                if book.is_ordered:
                    return
            elif chance < 0.25 or (one.message.body.endswith(POISON) and not book.is_ordered):
                for failed in popped[index:] if book.is_ordered else (one,):
                    await self._refuse(failed)
                if book.is_ordered:
                    return
            else:
                await self._ack(one)

    async def _ack(self, one: PoppedMessage) -> None:
        fate = self._book.fate(one)
        handle = one.handle
        fate.is_ack_sent = True
        header = AckMessageRequestHeader(
            consumer_group=self._group, topic=TOPIC, queue_id=handle.queue_id,
            offset=handle.offset, extra_info=str(handle),
        )  # fmt: skip
        response = await self._ask(RequestCode.ACK_MESSAGE, header)
        if response is not None and not response.code:
            fate.acked_s = trio.current_time()

    async def _refuse(self, one: PoppedMessage) -> None:
        fate = self._book.fate(one)
        handle = one.handle
        wait_s = self._rng.choice((0.0, 0.4))
        fate.changed_s = trio.current_time()
        fate.from_s = min(fate.from_s, fate.changed_s + wait_s)
        header = ChangeInvisibleTimeRequestHeader(
            consumer_group=self._group, topic=TOPIC, queue_id=handle.queue_id, attempt=one.attempt,
            offset=handle.offset, extra_info=str(handle), invisible_time=int(wait_s * 1_000),
        )  # fmt: skip
        changed_s = fate.changed_s
        await self._ask(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, header)
        if fate.changed_s == changed_s and fate.until_s < inf:  # or it has come again already
            fate.until_s = trio.current_time() + wait_s


async def _popping(cluster: SimCluster, faults: Faults) -> None:
    books = {SHARED: PopBook(is_ordered=False), ORDERED: PopBook(is_ordered=True)}
    remoting = RemotingClient(through(cluster.world.network.boot(RECEIVER)))
    owed = set[bytes]()  # acknowledged to the producer, so each group must get them
    poppers = [
        SimPopper(cluster, remoting, group, f"{group}{number}", book)
        for group, book in books.items()
        for number in range(WORKERS)
    ]

    async def send(step: int) -> None:
        body = b"j%d%s" % (len(sent), POISON if step % 7 == 1 else b"")
        sent.append(body)
        with suppress(ClientError):
            await sender.send(TOPIC, body)
            owed.add(body)
            if len(sent) < 3 * CALM_STEPS:
                await sender.send("filling", bytes(6_000))
        _check_committed(cluster, books[ORDERED])

    sent: list[bytes] = []
    client = client_on(cluster, SENDER, resend_unknown=False, send_timeout_s=CALL_S)
    async with client as sender, remoting, trio.open_nursery() as nursery:
        await sender.admin.topics.create(
            TOPIC, {"read_queue_nums": QUEUES, "write_queue_nums": QUEUES}
        )
        for popper in poppers:
            nursery.start_soon(popper.run)
        for step in range(CALM_STEPS):
            await send(step)
            await trio.sleep(PAUSE_S)
        assert owed, "no message was stored, so nothing would be checked"
        began_s = trio.current_time()
        for book in books.values():
            book.faults = began_s, inf
        await repeat_during(faults, send)
        for book in books.values():
            book.faults = began_s, trio.current_time() + 2 * CALL_S
        for popper in poppers:
            popper.is_diligent = True
        await _check_complete(cluster, books, owed)
        nursery.cancel_scope.cancel()


def _check_committed(cluster: SimCluster, book: PopBook) -> None:
    for name in cluster.broker_names:
        if name in cluster.apps and (parts := cluster.apps[name].parts) is not None:
            for queue_id, offset in parts.offsets.queues(ORDERED, TOPIC).items():
                book.check_committed(queue_id, offset)


async def _check_complete(cluster: SimCluster, books: dict[str, PopBook], owed: set[bytes]) -> None:
    """Check that every message was consumed, and that no replica has a reservation left."""

    def tables() -> list[ReservationTable]:
        hosts = [name for name in cluster.broker_names if cluster.node(name).running]
        return [cluster.parts(name).pop.state.table for name in hosts]

    def is_done() -> bool:
        stores = list(cluster.serving_stores().values())
        if not stores:
            return False
        queues = stores[0].queues.queues_of(TOPIC)
        ends = {(group, queue.queue_id, queue.max_offset) for group in books for queue in queues}
        for table in tables():
            cursors = {(one.group, one.queue_id, one.cursor) for one in table.queues()}
            # A replica is not done while it has a reservation, or a group has not popped a queue's
            # end.
            if table.count or not ends <= cursors:
                return False
        return True

    if not await until(is_done, 2 * LIVE_S):
        left = [[(one.key, one.cursor, one.count) for one in table.queues()] for table in tables()]
        raise Violation("I39", f"some messages never came, or a replica differs: {left}")
    store = next(iter(cluster.serving_stores().values()))
    dead = await stored_messages(store, dlq_topic(SHARED))
    if early := [one.body for one in dead if one.reconsume_times < ATTEMPTS[SHARED]]:
        raise Violation("I39", f"{early[:5]} became dead letters before their last attempt")
    for group, book in books.items():
        buried = {one.body for one in dead if group == SHARED}
        if lost := owed - book.settled() - buried:
            raise Violation("I39", f"group {group} has lost {sorted(lost)[:5]}")
