"""Floods a replica on one connection, as a client does that repeats no send, and checks the result.

This is one kind of step in the simulation `mixed`. The sends go to a topic that no group reads. The
broker must slow the flood down instead of refusing it (the invariant `SLOWED`). So whatever else
happens meanwhile, no send may get the remark [OVERLOAD].

The remark [PC_SYNCHRONIZED] means that too many bytes wait for the disk. Only the Java client may
get it, and only if a fault was active, such as a disk that hangs. The Go client's sends may be
one-way, so it could lose refused messages unnoticed.
"""

from contextlib import suppress
from typing import Final, final

import trio

from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.codes import LanguageCode, RequestCode
from broker_trio.wire.frames.command import RESPONSE, Command, Serialize
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.faults import MixedFaults
from tests.simulator.scenarios.mixed.model import SLOWED
from tests.simulator.scenarios.mixed.producer import OTHER_TOPIC
from tests.simulator.scenarios.mixed.steps import MixedStep, StepTarget, StepVerb

HOST: Final = "flood"
LANGUAGES: Final = {StepVerb.FLOOD: LanguageCode.JAVA, StepVerb.FLOOD_FROM_GO: LanguageCode.GO}
WAVES: Final = 7
WAVE_SENDS: Final = 300  # Together they pass the simulated store's limit of unflushed bytes.
WAVE_S: Final = 0.3  # The flood lasts, so that it meets the next steps.
PATIENCE_S: Final = 20.0


def encode_send(number: int, language: LanguageCode) -> bytes:
    # These are group, topic, default topic, its queues, queue id, flags, time, flag and properties.
    values = (
        HOST,
        OTHER_TOPIC,
        "TBW102",
        "4",
        "0",
        "0",
        "0",
        "0",
        f"UNIQ_KEY\x01{number:032X}\x02",
    )
    send = Command(
        RequestCode.SEND_MESSAGE_V2,
        opaque=number,
        ext=dict(zip("abcdefghi", values, strict=True)),
        body=b"flood",
        language=language,
        serialize=Serialize.ROCKETMQ,
    )
    return encode(send)


@final
class MixedFlood:
    """One flood."""

    def __init__(self, cluster: MixedCluster, faults: MixedFaults, step: MixedStep) -> None:
        self._cluster = cluster
        self._faults = faults
        self._step = step
        self._language = LANGUAGES[step.verb]
        self._responses: list[Command] = []

    async def run(self) -> None:
        """Send until all sends have responses, or the connection fails. Raises `Violation`."""
        if self._step.broker not in self._cluster.in_service:
            return
        hosts = self._cluster.order_hosts(self._step.broker)
        host = hosts[0] if self._step.target is StepTarget.MASTER else hosts[-1]
        network = self._cluster.world.network.host(HOST)
        began = trio.current_time()
        with trio.move_on_after(PATIENCE_S) as patience, suppress(OSError):
            stream = await network.connect(f"{host}:{BROKER_PORT}")
            async with stream, trio.open_nursery() as nursery:
                nursery.start_soon(self._send_waves, stream)
                await self._read_responses(stream)
                nursery.cancel_scope.cancel()
        was_calm = self._faults.was_calm_since(began)
        if patience.cancelled_caught and was_calm:
            raise Violation(SLOWED, f"a flood of {host} got only {len(self._responses)} responses")
        self._check_refusals(may_meet_hung_disk=not was_calm)

    async def _send_waves(self, stream: trio.abc.Stream) -> None:
        with suppress(trio.BrokenResourceError):  # The reader notices it too.
            for first in range(0, WAVES * WAVE_SENDS, WAVE_SENDS):
                numbers = range(first, first + WAVE_SENDS)
                await stream.send_all(b"".join(encode_send(one, self._language) for one in numbers))
                await trio.sleep(WAVE_S)

    async def _read_responses(self, stream: trio.abc.Stream) -> None:
        frames = FrameBuffer()
        with suppress(trio.BrokenResourceError):  # A fault has ended the connection.
            async for data in stream:
                frames.receive_data(data)
                commands = iter(frames.next_command, None)
                self._responses += [command for command in commands if command.flag & RESPONSE]
                if len(self._responses) >= WAVES * WAVE_SENDS:
                    return

    def _check_refusals(self, *, may_meet_hung_disk: bool) -> None:
        forbidden = ["[OVERLOAD]"]
        if self._language is LanguageCode.GO or not may_meet_hung_disk:
            forbidden.append("[PC_SYNCHRONIZED]")
        for response in self._responses:
            if (response.remark or "").startswith(tuple(forbidden)):
                raise Violation(SLOWED, f"a send of a flood was refused: {response.remark}")
