"""Simulates a producer, which sends messages with different bodies and notes how each send ended.

Scenarios start it with `go`, on a node of its own. It uses the real client, and records a
`SendAttempt` for each message in the cluster's history, which the checkers judge at the end of the
run. An attempt takes one of three forms:

    attempt ──▶ SEND_MESSAGE_V2 of one message     ──▶ one SendAttempt
            ├─▶ SEND_BATCH_MESSAGE of a few        ──▶ one each, with the same `batch`
            └─▶ a burst: several small messages at ─▶ one each, with the same `burst`
                the same time, which brokers take
                together (`broker/produce/burst.py`)

It never repeats an attempt and goes on whatever happens to the cluster. It can be killed like any
node.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, final

import trio

from broker_trio.client.connect import Client, connect
from broker_trio.client.errors import BatchFailed, BrokerRefused, ClientError, NoAnswer
from broker_trio.client.produce.message import DelayLevel, Message
from broker_trio.client.produce.receipt import Receipt
from broker_trio.model.codes import ResponseCode
from broker_trio.runtime.seams import Entropy
from broker_trio.sim.world import Node
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.cluster.history import AttemptOutcome, SendAttempt

CALL_S: Final = 3.0  # timeout of one call
SEND_S: Final = 10.0  # timeout of a send, which has one attempt
BURST_BYTES_MIN: Final = 40  # keeps the beginning of a body, which makes it unique
PAUSE_S: Final = 0.2  # after a send that failed


def body_of(producer: str, number: int, entropy: Entropy) -> bytes:
    """A unique body, mostly small, sometimes of kilobytes."""
    size = entropy.choice((0, 10, 100, 400, entropy.randint(0, 6_000)))
    return f"{producer}#{number}:".encode() + entropy.randbytes(size)


@final
class SimProducer:
    """A producer on its own machine; `go` starts it."""

    def __init__(
        self,
        cluster: SimCluster,
        name: str,
        topic: str,
        *,
        pause_s: float = 0.01,
        delays: tuple[int, ...] = (0,),
        batches: tuple[int, ...] = (1,),
        burst: int = 0,
        body: Callable[[str, int, Entropy], bytes] = body_of,
    ) -> None:
        """`pause_s`: the average pause between two attempts.

        Each attempt picks a random batch size from `batches` and, for a single message, a delay
        level from `delays`. If `burst` is above 0, each attempt instead sends `burst` single
        messages concurrently.
        """
        self.name = name
        self.topic = topic
        self.sent = 0  # attempts begun
        self.send_timeout_s = SEND_S
        self.left = 0  # attempts to come
        self._cluster = cluster
        self._pause_s = pause_s
        self._body = body
        self._delays = delays
        self._batches = batches
        self._burst = burst
        self._entropy = cluster.world.rng(f"bodies/{name}")
        self._done = trio.Event()
        cluster.world.node(name, self._main)

    def go(self, count: int) -> None:
        """Begin to make `count` attempts."""
        self.left = count
        self._done = trio.Event()
        self._cluster.node(self.name).start()

    def halt(self) -> None:
        """Finish the present attempt and make no more."""
        self.left = 0

    async def done(self) -> None:
        """Wait until it has made its last attempt and its process has exited."""
        await self._done.wait()
        await self._cluster.node(self.name).stopped()

    async def _main(self, node: Node) -> None:
        client = connect(
            self._cluster.nameserver_addresses,
            group=f"pg-{self.name}",
            call_timeout_s=CALL_S,
            nameserver_timeout_s=CALL_S,
            send_timeout_s=self.send_timeout_s,
            send_attempts_max=1,
            require_complete=False,  # The history has the position of an unconfirmed send too.
            connect=self._cluster.dial(node.network),
            wall_ms=node.clock.wall_ms,
            entropy=self._cluster.world.rng(f"client/{self.name}/{node.starts}"),
        )
        async with client as mq:
            while self.left > 0:
                self.left -= 1
                count = node.entropy.choice(self._batches)
                if self._burst:
                    acked = await self._send_burst(mq)
                elif count == 1:
                    acked = await self._send(node, mq)
                else:
                    acked = await self._send_batch(mq, count)
                await trio.sleep(node.entropy.uniform(0, 2 * self._pause_s) if acked else PAUSE_S)
        self._done.set()

    def _attempt(self, *, delay_level: int = 0, batch: int = 0, burst: int = 0) -> SendAttempt:
        self.sent += 1
        body = self._body(self.name, self.sent, self._entropy)
        if burst:
            body = body[: self._entropy.randint(BURST_BYTES_MIN, 5 * BURST_BYTES_MIN)]
        now = trio.current_time()
        sent = SendAttempt(
            self.name, self.sent, self.topic, body, now, delay_level, batch=batch, burst=burst
        )
        self._cluster.history.sent.append(sent)
        return sent

    async def _send(self, node: Node, mq: Client) -> bool:
        """Send one message; return whether it was acknowledged."""
        sent = self._attempt(delay_level=self._entropy.choice(self._delays))
        with self._noting([sent]):
            receipt = await mq.send(
                self.topic,
                sent.body,
                keys=[self._key(sent)],
                tag=node.entropy.choice(("", "a", "b")),
                delay=DelayLevel(sent.delay_level) if sent.delay_level else None,
            )
            _record_receipt(sent, receipt)
        return sent.outcome is AttemptOutcome.ACKED

    def _key(self, sent: SendAttempt) -> str:
        return f"{self.name}-{sent.number}"

    async def _send_batch(self, mq: Client, count: int) -> bool:
        """Send a batch to one queue, which is stored as a whole or not at all."""
        first = self.sent + 1
        batch = [self._attempt(batch=first) for _ in range(count)]
        with self._noting(batch):
            messages = [Message(sent.body, keys=[self._key(sent)]) for sent in batch]
            for sent, receipt in zip(batch, await mq.send_batch(self.topic, messages), strict=True):
                _record_receipt(sent, receipt)
        return batch[0].outcome is AttemptOutcome.ACKED

    async def _send_burst(self, mq: Client) -> bool:
        """Send messages at the same time; return whether any was acknowledged."""
        first = self.sent + 1
        burst = [self._attempt(burst=first) for _ in range(self._burst)]

        async def send(sent: SendAttempt) -> None:
            with self._noting([sent]):
                _record_receipt(sent, await mq.send(self.topic, sent.body, keys=[self._key(sent)]))

        async with trio.open_nursery() as nursery:
            for sent in burst:
                nursery.start_soon(send, sent)
        return any(sent.outcome is AttemptOutcome.ACKED for sent in burst)

    @contextmanager
    def _noting(self, attempts: list[SendAttempt]) -> Iterator[None]:
        """Note the errors of a send in its attempts."""
        try:
            yield
        except ClientError as caught:
            error = caught.cause if isinstance(caught, BatchFailed) else caught
            if isinstance(error, NoAnswer):
                _record_outcome(attempts, AttemptOutcome.UNKNOWN, reason=str(error))
            elif isinstance(error, BrokerRefused):
                _record_outcome(
                    attempts, AttemptOutcome.REFUSED, reason=error.remark, code=error.code
                )
            else:
                _record_outcome(attempts, AttemptOutcome.NOT_SENT, reason=str(error))
        for sent in attempts:
            what = (sent.outcome.value, sent.broker, sent.queue_id, sent.queue_offset, sent.code)
            self._cluster.world.log("sent", self.name, sent.number, *what)


def _record_outcome(
    attempts: list[SendAttempt], outcome: AttemptOutcome, *, reason: str, code: int = 0
) -> None:
    for sent in attempts:
        sent.ended = trio.current_time()
        sent.outcome = outcome
        sent.reason = reason
        sent.code = code


def _record_receipt(sent: SendAttempt, receipt: Receipt) -> None:
    """Note a receipt: only SUCCESS is an acknowledgement, anything else an unknown outcome."""
    acked = receipt.status == ResponseCode.SUCCESS.name
    _record_outcome(
        [sent], AttemptOutcome.ACKED if acked else AttemptOutcome.UNKNOWN, reason=receipt.status
    )
    sent.broker = receipt.broker_name
    sent.queue_id = receipt.queue_id
    sent.queue_offset = receipt.queue_offset
    sent.durability = receipt.durability
    sent.physical_offset = int(receipt.offset_message_id[-16:] or "-1", 16)
