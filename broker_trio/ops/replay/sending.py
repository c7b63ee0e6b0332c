"""Sends messages from backups to one broker, for `topic replay`.

`topic replay` refills a topic of a running cluster, for example after it was deleted. run.py reads
the missing messages from the backups, and gives a copy of each to a `CopySender`, which sends
them in waves. The messages keep the order of each queue and of each lite topic.

Each queue is a strand (client/produce/waves.py), and has only one batch in flight. So wherever a
replay is interrupted, each queue has a prefix of its messages, and the next run appends the rest.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, NoReturn, final

from broker_trio.client.admin.asking import AT_ONCE
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.problems import NoSuchBroker
from broker_trio.client.errors import BrokerRefused, ClientError, NoAnswer
from broker_trio.client.produce.receipt import INCOMPLETE
from broker_trio.client.produce.waves import PATIENCE_S, WaveLimits, WaveSender, is_illegal
from broker_trio.model.codes import RequestCode
from broker_trio.model.names import TBW102
from broker_trio.ops.errors import Failure, OutcomeUnknown
from broker_trio.ops.replay.copies import MessageCopy
from broker_trio.ops.text import now_ms, one_line
from broker_trio.remoting.client import Unreachable
from broker_trio.wire.headers.send import SendMessageV2RequestHeader
from broker_trio.wire.records.batch import encode_batch

PRODUCER_GROUP: Final = "broker-trio-replay"
LIMITS: Final = WaveLimits(
    messages_max=2_000, bytes_max=4 << 20, strands_at_once=AT_ONCE, batch_bytes_max=128 << 10
)
RESUME: Final = "once the broker is healthy, run the same command: it sends only what is missing"


class _QueuedCopy(NamedTuple):
    queue_id: int
    copy: MessageCopy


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
        self._waves = WaveSender(
            self._send_batch, LIMITS, may_pass=_may_pass, on_failure=self._stop, per_s=rate
        )
        self._address = ""
        self._lite_queue_ids: dict[str, int] = {}  # Of the lite topics that have a waiting copy.

    async def add(self, queue_id: int, copy: MessageCopy) -> None:
        """Send the copy now or with the next `flush`. Raises `Failure`."""
        if lite_topic := copy.shared.lite_topic:
            if self._lite_queue_ids.get(lite_topic, queue_id) != queue_id:
                await self.flush()  # It could overtake those that wait in the other queue.
            self._lite_queue_ids[lite_topic] = queue_id
        self._waves.add(_QueuedCopy(queue_id, copy), copy.size, strand=queue_id, kind=copy.shared)
        if self._waves.is_full:
            await self.flush()

    async def flush(self) -> None:
        """Send the waiting copies, and return when the broker has confirmed them all."""
        await self._waves.flush()
        self._lite_queue_ids.clear()

    async def _send_batch(self, batch: list[_QueuedCopy]) -> None:
        try:
            await self._request_send(batch[0].queue_id, [one.copy for one in batch])
        except ClientError:
            self._address = ""  # The pair may have a new master.
            raise
        self._note_sent(len(batch))

    def _stop(self, batch: list[_QueuedCopy], error: ClientError) -> NoReturn:
        """End the replay for a batch that has failed for good."""
        if isinstance(error, NoAnswer) or _is_incomplete(error):
            raise OutcomeUnknown(f"the replay has stopped: {error}", RESUME) from error
        if is_illegal(error):
            copy = batch[0].copy
            raise Failure(
                one_line(f"message {copy.message_id}, stored at {copy.stored_ms} ms: {error}"),
                "fix that and run the same command, or leave it out with --until and --since",
            ) from error
        if _may_pass(error):
            text = f"{self._broker} accepted no message for {PATIENCE_S:g} s: {error}"
            raise Failure(text, RESUME) from error
        raise error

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


def _may_pass(error: ClientError) -> bool:
    """Whether the broker has certainly not stored a batch, and may accept it later."""
    if isinstance(error, BrokerRefused):
        return error.retriable
    return isinstance(error, Unreachable | NoSuchBroker)


def _is_incomplete(error: ClientError) -> bool:
    """Whether a batch is stored and not confirmed. Apache's broker would store a retry too."""
    return isinstance(error, BrokerRefused) and error.code in INCOMPLETE
