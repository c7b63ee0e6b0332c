"""Runs gRPC producers and consumers of every kind through two proxies, and judges what they saw.

The messages take these ways:

    plain and transactional messages ─▶ topic mixed ─▶ group simple, group push
    two message groups               ─▶ topic fifo  ─▶ group ordered

The simulated proxy scenarios call `run_workload`. Consumers also fail, drop messages and abandon
receives. No client repeats a message id.

One call may store its message once at most. Every group must consume each acknowledged or committed
message (those are owed), and none that was rolled back (invariant I42). A proxy receives by pop, so
a `PopBook` also checks each group's redeliveries and order (I40, I41).

scenarios/features/pop.py defines a message's fate. A *message group* is an ordering key.
"""

from contextlib import suppress
from itertools import count
from math import inf
from typing import Final, final

import msgspec
import trio

from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import StatusCode
from broker_trio.sim.time import until
from broker_trio.wire.pop.handles import PopHandle, PoppedMessage
from broker_trio.wire.records.record import decode_record, record_parts
from tests.simulator.checkers.popped import PopBook
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.scenarios.features.run import Faults, client_on, repeat_during
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import CallBroken
from tests.simulator.scenarios.proxy.proxies import SimCaller, SimProxies

INVARIANT: Final = "I42"
MIXED = "mixed"
FIFO = "fifo"
GROUPS: Final = {"simple": MIXED, "push": MIXED, "ordered": FIFO}
POLL_S: Final = 4.0
INVISIBLE_S: Final = 1.0
CALM_S: Final = 2.0  # before the faults, so that redeliveries are also checked for their time
STREAM_S: Final = 20.0  # then a producer opens a new Telemetry stream
SERVES_S: Final = 30.0
CONSUMED_S: Final = 100.0  # the reservations of a proxy that died last for 60 s
FAILS: Final = 0.15  # the chance that a consumer fails at a message while it misbehaves
# An empty stored record, into which `_as_popped` puts a body.
BLANK: Final = decode_record(
    b"".join(record_parts("t", 0, 0, 0, 0, 0, 0, bytes(8), 0, bytes(8), 0, 0, b"", b""))
)


def _as_popped(message: Proto) -> PoppedMessage:
    """The message as the checker of pop takes it."""
    system = message.system_properties
    position = system.queue_id, system.queue_offset
    record = msgspec.structs.replace(BLANK, stored_body=message.body)
    return PoppedMessage(record, PopHandle(0, 0, 0, 0, "0", "", *position), system.delivery_attempt)


@final
class GrpcHistory:
    """What the clients saw. Raises `Violation` as soon as that breaks a rule."""

    def __init__(self) -> None:
        self.owed: dict[str, list[str]] = {MIXED: [], FIFO: []}  # by topic
        self.visible: set[str] = set()  # ids that consumers may get
        self.books = {group: PopBook(is_ordered=topic == FIFO) for group, topic in GROUPS.items()}
        self._positions: dict[str, tuple[int, int]] = {}

    def received(self, group: str, messages: list[Proto], asked_s: float) -> None:
        for message in messages:
            system = message.system_properties
            name = system.message_id
            position = (system.queue_id, system.queue_offset)
            if name not in self.visible or message.body != name.encode():
                raise Violation(INVARIANT, f"{group} got {name}, which was not sent or committed")
            if self._positions.setdefault(name, position) != position:
                raise Violation(INVARIANT, f"one call stored {name} twice")
        book = self.books[group]
        popped = list(map(_as_popped, messages))
        book.got(popped, asked_s, INVISIBLE_S if group == "simple" else 0.0)
        for one in popped if group != "simple" else ():
            book.fate(one).until_s = inf  # it lasts as long as its holder does

    def missing(self) -> list[str]:
        settled = {group: book.settled() for group, book in self.books.items()}
        return [
            f"{name} in {group}"
            for group, topic in GROUPS.items()
            for name in self.owed[topic]
            if name.encode() not in settled[group]
        ]


@final
class GrpcProducer:
    """Sends messages of three types, and leaves some transactions to the broker's checks."""

    def __init__(self, caller: SimCaller, history: GrpcHistory, tasks: trio.Nursery) -> None:
        self._caller = caller
        self._history = history
        self._tasks = tasks
        self._commits: dict[str, bool] = {}

    async def step(self, number: int) -> None:
        self._tasks.start_soon(self.plain, f"p{number}")
        if number % 2:
            self._tasks.start_soon(self._transact, f"t{number}")
        elif not number % 4:
            self._tasks.start_soon(self._send_ordered_messages, number)

    async def _send(self, topic: str, name: str, **system: object) -> Proto:
        """Send one message. Return its entry in the response, or None if the send failed."""
        with suppress(CallBroken):
            request = requests.send(topic, name, name.encode(), **system)
            (response,) = await self._caller.responses("SendMessage", request)
            if response.status.code == StatusCode.OK:
                return response.entries[0]
        return None

    async def plain(self, name: str) -> bool:
        self._history.visible.add(name)
        if is_stored := await self._send(MIXED, name) is not None:
            self._history.owed[MIXED].append(name)
        return is_stored

    async def _send_ordered_messages(self, number: int) -> None:
        group = self._caller.rng.choice(("a", "order-4711"))
        for name in (f"o{number}{letter}" for letter in "xyz"):
            self._history.visible.add(name)
            if await self._send(FIFO, name, message_group=group) is not None:
                self._history.owed[FIFO].append(name)

    async def _transact(self, name: str) -> None:
        commit = self._commits[name] = self._caller.rng.random() < 0.7
        entry = await self._send(MIXED, name, message_type="TRANSACTION")
        if entry is not None and commit:
            self._history.owed[MIXED].append(name)
        if entry is not None and self._caller.rng.random() < 0.6:
            await self._decide(name, entry.transaction_id, "SOURCE_CLIENT")

    async def _decide(self, name: str, transaction_id: str, source: str) -> None:
        request = requests.decision(MIXED, name, transaction_id, commit=self._commits[name])
        request.source = getattr(pb.TransactionSource, source)
        if self._commits[name]:
            self._history.visible.add(name)
        await self._caller.succeeds("EndTransaction", request)

    async def answer_checks(self) -> None:
        while True:
            channel = await self._caller.channel()
            with suppress(CallBroken), trio.move_on_after(STREAM_S):
                stream = channel.open("Telemetry")
                channel.send(stream, requests.producer_settings(MIXED))
                try:
                    while (command := await stream.next()) is not None:
                        check = command.recover_orphaned_transaction_command
                        if name := check.message.system_properties.message_id:
                            source = "SOURCE_SERVER_CHECK"
                            self._tasks.start_soon(self._decide, name, check.transaction_id, source)
                finally:
                    channel.cancel(stream)
            await trio.sleep(0.5)


@final
class GrpcConsumer:
    """One member of a group. It `misbehaves` while the faults last."""

    def __init__(self, caller: SimCaller, group: str, history: GrpcHistory) -> None:
        self.misbehaves = True
        self._caller = caller
        self._rng = caller.rng
        self._history = history
        self._group = group
        self._topic = GROUPS[group]

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            for queue in [None] if self._group == "simple" else await self._assignment():
                nursery.start_soon(self._consume, queue)

    async def _assignment(self) -> list[Proto]:
        while True:
            with suppress(CallBroken):
                request = requests.assignment(self._group, self._topic)
                (response,) = await self._caller.responses("QueryAssignment", request)
                if response.assignments:
                    return [one.message_queue for one in response.assignments]
            await trio.sleep(0.5)

    async def _consume(self, queue: Proto) -> None:
        """Keep receiving and handling messages. `queue` is None for a simple consumer."""
        request = requests.receive(
            self._group, self._topic, poll_s=POLL_S, invisible_s=INVISIBLE_S, queue=queue, count=2
        )
        is_late = False
        for number in count():
            # After a timeout the official clients repeat the attempt id, so that the broker can
            # repeat its lost response. Every other receive has a new id.
            if not is_late:
                request.attempt_id = f"{self._caller.name}/{queue and queue.id}/{number}"
            if queue and self.misbehaves and self._rng.random() < FAILS / 2:
                await self._caller.abandon("ReceiveMessage", request)
                is_late = False
                continue
            asked_s = trio.current_time()
            try:
                responses = await self._caller.responses("ReceiveMessage", request, POLL_S + 3)
            except CallBroken as broken:
                is_late = broken.is_late
                continue
            is_late, (status, messages) = False, requests.received(responses)
            self._history.received(self._group, messages, asked_s)
            for message in messages:
                await self._handle(message)
            if status.code not in (StatusCode.OK, StatusCode.MESSAGE_NOT_FOUND):
                await trio.sleep(0.5)

    async def _handle(self, message: Proto) -> None:
        """Acknowledge a message, or now and then fail at it, unless the group is the ordered one.

        A simple consumer that fails lets the reservation run out. A push consumer asks for a retry
        in a second. The ack or that request is repeated until it succeeds or its handle is refused.
        """
        fate = self._history.books[self._group].fate(_as_popped(message))
        await trio.sleep(self._rng.choice((0.0, 0.0, 0.3)))
        where = self._group, self._topic, message.system_properties.receipt_handle
        fails = self.misbehaves and self._group != "ordered" and self._rng.random() < FAILS
        if fails and self._group == "simple":
            return
        if fails:
            method, request = "ChangeInvisibleDuration", requests.change(*where, 1.0)
        else:
            method, request = "AckMessage", requests.ack(*where)
            fate.is_ack_sent = True
        while True:  # as a push consumer does
            with suppress(CallBroken):
                (response,) = await self._caller.responses(method, request)
                if response.status.code == StatusCode.OK and not fails:
                    fate.acked_s = min(fate.acked_s, trio.current_time())
                if response.status.code in (StatusCode.OK, StatusCode.INVALID_RECEIPT_HANDLE):
                    return
            await trio.sleep(0.5)


async def run_workload(cluster: SimCluster, faults: Faults) -> None:
    """Harm the proxies while `faults` harm the cluster. Raises `Violation`."""
    async with client_on(cluster, "operator-of-topics") as mq:
        queues = {"read_queue_nums": 2, "write_queue_nums": 2}
        for topic, kind in ((MIXED, "UNSPECIFIED"), (FIFO, "FIFO")):
            await mq.admin.topics.create(topic, queues, attributes=f"+message.type={kind}")
    proxies = SimProxies(cluster)
    history = GrpcHistory()
    proxies.start()
    async with trio.open_nursery() as tasks:
        names = [f"{group}-{number}" for group in GROUPS for number in (1, 2)]
        consumers = [
            GrpcConsumer(SimCaller(cluster, name, tasks), name[:-2], history) for name in names
        ]
        producer = GrpcProducer(SimCaller(cluster, "producer", tasks), history, tasks)
        for run in (producer.answer_checks, *(one.run for one in consumers)):
            tasks.start_soon(run)
        await trio.sleep(1.0)  # a new group begins at the end of its queues

        async def all_faults() -> None:
            await trio.sleep(CALM_S)
            for book in history.books.values():
                book.faults = (trio.current_time(), inf)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxies.harm, ["producer", *names])
                await faults()

        await repeat_during(all_faults, producer.step)
        for consumer in consumers:
            consumer.misbehaves = False
        await _judge(producer, history)
        tasks.cancel_scope.cancel()
    await proxies.end()


async def _judge(producer: GrpcProducer, history: GrpcHistory) -> None:
    """Check that sends work again, and that every group acknowledges all that it is owed."""
    began = trio.current_time()
    for number in count():
        if await producer.plain(f"last{number}"):
            break
        if trio.current_time() > began + SERVES_S:
            raise Violation(INVARIANT, f"no send succeeds {SERVES_S:g} s after the last fault")
        await trio.sleep(0.5)
    await trio.sleep(3.0)  # the last sends have their responses
    if not await until(lambda: not history.missing(), CONSUMED_S, 0.5):
        raise Violation(INVARIANT, f"not consumed after {CONSUMED_S:g} s: {history.missing()[:5]}")
