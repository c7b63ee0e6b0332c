"""Sends messages from backups to one broker, for `topic replay`.

`topic replay` refills a topic of a running cluster, for example after it was deleted. run.py reads
the missing messages from the backups, and gives a copy of each to a `CopySender`, which collects
them into batches. The messages keep the order of each queue and of each lite topic.

Queues are served concurrently, but each has only one batch in flight. So wherever a replay is
interrupted, each queue has a prefix of its messages, and the next run can append the rest.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final, final

import trio

from broker_trio.client.admin.asking import AT_ONCE
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.problems import NoSuchBroker
from broker_trio.client.errors import BrokerRefused, NoAnswer
from broker_trio.client.produce.receipt import INCOMPLETE
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.names import TBW102
from broker_trio.ops.errors import Failure, OutcomeUnknown
from broker_trio.ops.replay.copies import MessageCopy
from broker_trio.ops.text import now_ms, one_line
from broker_trio.remoting.client import Unreachable
from broker_trio.wire.headers.send import SendMessageV2RequestHeader
from broker_trio.wire.records.batch import encode_batch

PRODUCER_GROUP: Final = "broker-trio-replay"
BATCH_BYTES_MAX: Final = 128 << 10
WAITING_BYTES_MAX: Final = 4 << 20
WAITING_MAX: Final = 2_000
PATIENCE_S: Final = 30.0  # A failover or a quota refuses sends for less than this.
RETRY_S: Final = 0.5
RESUME: Final = "once the broker is healthy, run the same command: it sends only what is missing"


@final
class CopySender:
    """Sends the copies of a replay to one broker.

    `rate` is in messages a second, or 0. `note_sent` gets the size of each confirmed batch.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        topic: str,
        broker: str,
        rate: float,
        note_sent: Callable[[int], None],
    ) -> None:
        self._cluster = cluster
        self._topic = topic
        self._broker = broker
        self._note_sent = note_sent
        self._rate = rate
        self._waiting_max = min(WAITING_MAX, rate / 10) if rate else WAITING_MAX
        self._senders = trio.CapacityLimiter(AT_ONCE)
        self._address = ""
        self._waiting = defaultdict[int, list[MessageCopy]](list)
        self._waiting_count = 0
        self._waiting_bytes = 0
        self._lite_queue_ids: dict[str, int] = {}  # Of the lite topics that have a waiting copy.

    async def add(self, queue_id: int, copy: MessageCopy) -> None:
        """Send the copy now or with the next `flush`. Raises `Failure`."""
        if lite_topic := copy.shared.lite_topic:
            if self._lite_queue_ids.get(lite_topic, queue_id) != queue_id:
                await self.flush()  # It could overtake those that wait in the other queue.
            self._lite_queue_ids[lite_topic] = queue_id
        self._waiting[queue_id].append(copy)
        self._waiting_count += 1
        self._waiting_bytes += copy.size
        if self._waiting_count >= self._waiting_max or self._waiting_bytes >= WAITING_BYTES_MAX:
            await self.flush()

    async def flush(self) -> None:
        """Send the waiting copies, and return when the broker has confirmed them all."""
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            for queue_id, copies in self._waiting.items():
                nursery.start_soon(self._send_queue, queue_id, copies)
        if self._rate:
            await trio.sleep_until(began + self._waiting_count / self._rate)
        self._waiting.clear()
        self._lite_queue_ids.clear()
        self._waiting_count = 0
        self._waiting_bytes = 0

    async def _send_queue(self, queue_id: int, copies: list[MessageCopy]) -> None:
        async with self._senders:
            for batch in _split_batches(copies):
                await self._send_batch(queue_id, batch)

    async def _send_batch(self, queue_id: int, batch: list[MessageCopy]) -> None:
        """Send one batch, and retry it only if the broker has certainly not stored it.

        no response, or stored unconfirmed   raise `OutcomeUnknown`
        refused as illegal                   send it again in two halves
        refused for good                     raise that refusal
        refused for now, or no master        look the master up again and retry, for `PATIENCE_S`
        """
        deadline = trio.current_time() + PATIENCE_S
        while True:
            try:
                await self._request_send(queue_id, batch)
            except NoAnswer as error:
                raise OutcomeUnknown(f"the replay has stopped: {error}", RESUME) from error
            except BrokerRefused as refusal:
                if refusal.code in INCOMPLETE:  # Apache's broker would store a retry too.
                    raise OutcomeUnknown(f"the replay has stopped: {refusal}", RESUME) from refusal
                if refusal.code == ResponseCode.MESSAGE_ILLEGAL:
                    await self._send_halves(queue_id, batch, refusal)
                    return
                if not refusal.retriable:
                    raise
                problem = str(refusal)
            except (Unreachable, NoSuchBroker) as error:
                problem = str(error)
            else:
                self._note_sent(len(batch))
                return
            if trio.current_time() >= deadline:
                raise Failure(
                    f"{self._broker} accepted no message for {PATIENCE_S:g} s: {problem}", RESUME
                )
            self._address = ""
            await trio.sleep(RETRY_S)

    async def _send_halves(
        self, queue_id: int, batch: list[MessageCopy], refusal: BrokerRefused
    ) -> None:
        """Resend a refused batch in halves: it is too large, or one of its messages is invalid."""
        if len(batch) == 1:
            copy = batch[0]
            raise Failure(
                one_line(f"message {copy.message_id}, stored at {copy.stored_ms} ms: {refusal}"),
                "fix that and run the same command, or leave it out with --until and --since",
            ) from refusal
        middle = len(batch) // 2
        await self._send_batch(queue_id, batch[:middle])
        await self._send_batch(queue_id, batch[middle:])

    async def _request_send(self, queue_id: int, batch: list[MessageCopy]) -> None:
        if not self._address:
            masters = await self._cluster.admin.brokers.masters(broker=self._broker)
            self._address = masters[self._broker]
        first = batch[0]
        # One message goes as a single send, because a body of the largest size would not fit into a
        # batch. If its body is empty it goes as a batch, because a single send would be refused.
        is_batch = len(batch) > 1 or not first.item.body
        header = SendMessageV2RequestHeader(
            producer_group=PRODUCER_GROUP,
            topic=self._topic,
            default_topic=TBW102,
            default_topic_queue_nums=queue_id + 1,
            queue_id=queue_id,
            sys_flag=first.shared.sys_flag,
            born_timestamp=now_ms() if first.shared.born_ms is None else first.shared.born_ms,
            flag=0 if is_batch else first.item.flag,
            properties="" if is_batch else first.item.properties.decode(),
            batch=is_batch,
        )
        code = RequestCode.SEND_BATCH_MESSAGE if is_batch else RequestCode.SEND_MESSAGE_V2
        body = encode_batch([copy.item for copy in batch]) if is_batch else first.item.body
        await self._cluster.calls.ask(self._address, code, header, body)


def _split_batches(copies: list[MessageCopy]) -> Iterator[list[MessageCopy]]:
    """Split at the size limit, and wherever the fields that a batch has only once differ."""
    batch: list[MessageCopy] = []
    size = 0
    for copy in copies:
        if batch and (copy.shared != batch[0].shared or size + copy.size > BATCH_BYTES_MAX):
            yield batch
            batch = []
            size = 0
        batch.append(copy)
        size += copy.size
    yield batch
