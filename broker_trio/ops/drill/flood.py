"""Sends more than a master can store, for the drill `overload`.

That drill proves on a running cluster that load alone causes no failover. run/overload.py starts a
`SendFlood`, and watches the master and its slave meanwhile.

A block of sends is encoded and signed once. Each connection writes it, reads its responses, and
writes it again. So a send costs this process far less than it costs the master. The drill's ledger
runs in the same process, and its sends must succeed throughout the flood.
"""

from contextlib import aclosing
from typing import Final, final

import anyio
import trio

from broker_trio.client.produce.receipt import STORED
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import ClientError
from broker_trio.ops.drill.catalogue import FLOOD_TOPIC
from broker_trio.remoting.client import ByteStream, Connect, Sign
from broker_trio.runtime.ambient import wall_ms
from broker_trio.wire.frames.command import Command, Ext
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.headers.send import REPEAT
from broker_trio.wire.sends.reply import read_code

CONNECTIONS: Final = 8
"""Each gets an equal share of the master. With many, the ledger's share would be below its rate."""
BLOCK_SENDS: Final = 2_048
QUEUES: Final = 4
MESSAGE_BYTES: Final = 384  # an upper bound on disk use, with queue and index entries
READ_BYTES: Final = 16 << 10  # Longer reads would delay the ledger, which shares the event loop.
REFUSED_PAUSE_S: Final = 0.2
BROKEN: Final = (OSError, anyio.EndOfStream, anyio.BrokenResourceError, ClientError)


def build_send(topic: str, queue_id: int, properties: str, body: bytes) -> Command:
    """Return a send as Java's producer makes it, from a group that is named after the topic."""
    # The one-letter fields of SEND_MESSAGE_V2: a producer group, b topic, c default topic, d its
    # queue count, e queue id, f sysFlag, g born timestamp, h flag, i properties.
    header: Ext = {
        "a": topic,
        "b": topic,
        "c": "NO_TOPIC_IS_CREATED",  # A late send must not bring the deleted topic back.
        "d": "0",
        "e": str(queue_id),
        "f": "0",
        "g": str(wall_ms()),
        "h": "0",
        "i": properties,
        REPEAT: "false",  # The same frame is sent many times, and each is a new message.
    }
    return Command(RequestCode.SEND_MESSAGE_V2, ext=header, body=body)


def encode_block(sign: Sign | None) -> list[bytes]:
    frames = []
    for number in range(BLOCK_SENDS):
        send = build_send(FLOOD_TOPIC, number % QUEUES, f"KEYS\x01{number}\x02", b"flood")
        send.opaque = number
        frames.append(encode(sign(send) if sign else send))
    return frames


@final
class SendFlood:
    """Floods one broker until `stop`, or until its messages would take `bytes_max` of a disk."""

    def __init__(self, connect: Connect, address: str, sign: Sign | None, bytes_max: int) -> None:
        self.stored = 0
        self.refused = 0  # sends that got SYSTEM_BUSY
        self.problem = ""  # Any other error ends the flood.
        self._connect = connect
        self._address = address
        self._block = encode_block(sign)
        self._sends_left = bytes_max // MESSAGE_BYTES
        self._is_stopped = False

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(CONNECTIONS):
                nursery.start_soon(self._keep_sending)

    def stop(self) -> None:
        """Let `run` return once the sends in flight have their responses."""
        self._is_stopped = True

    def _fail(self, problem: str) -> None:
        self.problem = self.problem or problem
        self.stop()

    async def _keep_sending(self) -> None:
        try:
            async with aclosing(await self._connect(self._address)) as stream:
                while not self._is_stopped and self._sends_left > 0:
                    await self._send_block(stream)
        except* BROKEN as errors:
            self._fail(f"a connection to {self._address} failed: {errors.exceptions[0]!r}")

    async def _send_block(self, stream: ByteStream) -> None:
        """Send one block, reading meanwhile: a broker stops reading if its responses pile up."""
        sends = self._block[: self._sends_left]
        self._sends_left -= len(sends)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.send, b"".join(sends))
            await self._read_responses(stream, len(sends))

    async def _read_responses(self, stream: ByteStream, count: int) -> None:
        frames = FrameBuffer()
        refused = 0
        for _ in range(count):
            while (response := frames.next_command()) is None:
                frames.receive_data(await stream.receive(READ_BYTES))
            if read_code(response) in STORED:  # A late send takes disk space too.
                self.stored += 1
            elif response.code == ResponseCode.SYSTEM_BUSY:
                refused += 1
            else:
                self._fail(f"a send got code {response.code}: {response.remark}")
        if refused:
            self.refused += refused
            self._sends_left += refused
            await trio.sleep(REFUSED_PAUSE_S)
