"""Sends the lines of `produce` in waves (client/produce/waves.py), and accounts for each.

    lines ──▶ a wave ──▶ a strand for each sender ──▶ receipts
                                  │
              not stored ──▶ stderr with its line number, --rejected FILE

One sender has one request under way, so it stores the lines in their order. Each request goes to
the next queue. Several senders guarantee no order. No line is read during a wave, so that a slow
cluster slows down the program that writes into the pipe.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, final

from broker_trio.cli.produce.stdin_lines import InputLine, LongLine
from broker_trio.cli.produce.tally import SendTally
from broker_trio.client.connect import Client
from broker_trio.client.errors import BatchFailed, ClientError, NotDurable
from broker_trio.client.produce.message import SendNames
from broker_trio.client.produce.producer import Producer
from broker_trio.client.produce.receipt import Receipt
from broker_trio.client.produce.waves import WaveLimits, WaveSender
from broker_trio.ops.connection.advice import failure_of
from broker_trio.ops.connection.target import ClusterTarget

WAVE_LINES_MAX: Final = 1_000
WAVE_BYTES_MAX: Final = 512 << 10
BATCH_BYTES_MAX: Final = 2 * WAVE_BYTES_MAX  # so that a strand is seldom cut into unequal batches
GROWTH: Final = 1 / 16
"""A batch goes to one queue. As a small share of the lines so far, it leaves the queues even."""


class LineOptions(NamedTuple):
    """What all messages have in common. `later` has the arguments for --delay or --at."""

    topic: str
    tag: str
    keys: tuple[str, ...]
    lite_topic: str | None
    later: SendNames
    senders: int


@final
class LineSender:
    """Sends lines as messages. `show` gets their receipts, also the incomplete ones."""

    def __init__(
        self,
        mq: Client,
        options: LineOptions,
        target: ClusterTarget,
        tally: SendTally,
        show: Callable[[Sequence[Receipt]], None],
    ) -> None:
        self._producer = Producer(mq.session, mq.recall)
        self._options = options
        self._target = target
        self._tally = tally
        self._show = show
        self._shared_size = len(" ".join([options.tag, *options.keys]).encode())
        is_delayed = any(options.later.values())  # Brokers take no such message in a batch.
        limits = WaveLimits(
            messages_max=WAVE_LINES_MAX,
            bytes_max=WAVE_BYTES_MAX,
            strands_at_once=options.senders,
            batch_bytes_max=0 if is_delayed else BATCH_BYTES_MAX,
            messages_min=options.senders,
            growth=GROWTH,
        )
        self._waves = WaveSender(self._send, limits, on_failure=self._note_failure)

    async def add(self, line: InputLine | LongLine) -> None:
        """Send the line now or with the next `flush`."""
        if isinstance(line, LongLine):
            await self.flush()  # The rejected lines keep their order.
            self._tally.refuse(line)
        elif line.body:
            size = len(line.body) + self._shared_size
            self._waves.add(line, size, strand=self._waves.count % self._options.senders)
            if self._waves.is_full:
                await self.flush()
        else:
            self._tally.empty += 1

    async def flush(self) -> None:
        """Send the waiting lines, each until it is stored or its deadline is over."""
        await self._waves.flush()

    async def _send(self, lines: list[InputLine]) -> None:
        self._tally.under_way += len(lines)  # A cancellation leaves them there, as unknown.
        try:
            receipts = await self._request(lines)
        except ClientError:
            self._tally.under_way -= len(lines)
            raise
        self._tally.under_way -= len(lines)
        self._tally.stored += len(lines)
        self._show(receipts)

    async def _request(self, lines: list[InputLine]) -> list[Receipt]:
        topic, tag, keys, lite_topic, later, _ = self._options
        if len(lines) > 1:
            bodies = [line.body for line in lines]
            return await self._producer.send_together(
                topic, bodies, tag=tag, keys=keys, lite_topic=lite_topic
            )
        named: SendNames = {"tag": tag, "keys": keys, "lite_topic": lite_topic, **later}
        return [await self._producer.send(topic, lines[0].body, **named)]

    def _note_failure(self, lines: list[InputLine], error: ClientError) -> None:
        receipts: Sequence[Receipt] = ()
        if isinstance(error, BatchFailed):
            receipts = [receipt for receipt in error.receipts if receipt is not None]
            error = error.cause
        elif isinstance(error, NotDurable):
            receipts = error.receipts
        stored = sum(receipt.complete for receipt in receipts)  # These are the first lines.
        self._tally.stored += stored
        self._tally.note(lines[stored:], error, failure_of(error, self._target, changes=True))
        self._show(receipts)
