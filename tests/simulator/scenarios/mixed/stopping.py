"""Checks that a master which stops cleanly makes a waiting Java consumer back off (I56).

Java's client pulls again at once after any response but an error. If the connection closes
meanwhile, that pull waits for its timeout of 30 s. So the last response of a stopping master must
be a refusal. The members of groups in a mixed run use our client, which is served to the end. This
module therefore imitates Java's, and MixedFaults runs it beside each clean stop of a broker.

I56 (`BACKS_OFF`) is the invariant's number in tests/simulator/invariants.py.
"""

from contextlib import suppress
from typing import Final, final

import trio

from broker_trio.broker.consume.pull import SUBSCRIPTION, SUSPEND
from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.codes import LanguageCode, RequestCode, ResponseCode
from broker_trio.model.names import TOOL_GROUP
from broker_trio.sim.time import until
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.heartbeat import ConsumerData, HeartbeatData
from broker_trio.wire.frames.command import RESPONSE, Command, Ext, Serialize
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.model import BACKS_OFF
from tests.simulator.scenarios.mixed.producer import OTHER_TOPIC

HOST: Final = "java-consumer"
JOIN_S: Final = 0.05  # for the connection and the heartbeat, before the broker is stopped
LAST_RESPONSE_S: Final = 0.05  # for a response that is on its way when the broker exits
# The response codes after which Java's client pulls again at once.
PULLS_AGAIN: Final = (
    ResponseCode.SUCCESS,
    ResponseCode.PULL_NOT_FOUND,
    ResponseCode.PULL_RETRY_IMMEDIATELY,
    ResponseCode.PULL_OFFSET_MOVED,
)


def encode_heartbeat() -> bytes:
    body = encode_body(
        HeartbeatData(HOST, consumer_data_set=[ConsumerData(TOOL_GROUP)]), Serialize.JSON
    )
    return encode(Command(RequestCode.HEART_BEAT, body=body, language=LanguageCode.JAVA))


def encode_pull(offset: int) -> bytes:
    header: Ext = {
        "consumerGroup": TOOL_GROUP,
        "topic": OTHER_TOPIC,
        "queueId": 0,
        "queueOffset": offset,
        "maxMsgNums": 32,
        "commitOffset": 0,
        "sysFlag": SUBSCRIPTION | SUSPEND,
        "suspendTimeoutMillis": 15_000,
        "subscription": "*",
        "subVersion": 0,
    }
    return encode(Command(RequestCode.PULL_MESSAGE, ext=header, language=LanguageCode.JAVA))


@final
class JavaConsumer:
    """Pulls at one broker without a pause, until it is refused or its connection ends."""

    def __init__(self, cluster: MixedCluster, broker_host: str) -> None:
        self._network = cluster.world.network.host(HOST)
        self._address = f"{broker_host}:{BROKER_PORT}"
        self._offset = cluster.parts(broker_host).store.queues.max_offset(OTHER_TOPIC, 0)
        self.is_pulling = False  # It has joined its group, and has not been refused since.
        self.has_ended = False

    async def run(self) -> None:
        with suppress(OSError, trio.BrokenResourceError):  # The broker has closed the connection.
            async with await self._network.connect(self._address) as stream:
                await self._pull_until_refused(stream)
        self.has_ended = True

    async def _pull_until_refused(self, stream: trio.abc.Stream) -> None:
        await stream.send_all(encode_heartbeat())
        frames = FrameBuffer()
        async for data in stream:
            frames.receive_data(data)
            for command in iter(frames.next_command, None):
                if not command.flag & RESPONSE:
                    continue  # A new member also gets a notification.
                self.is_pulling = command.code in PULLS_AGAIN
                if not self.is_pulling:
                    return
                self._offset = int(command.ext.get("nextBeginOffset", self._offset))
                await stream.send_all(encode_pull(self._offset))


async def stop_under_pulls(cluster: MixedCluster, host: str) -> None:
    """Stop a broker cleanly while a Java consumer pulls there. Raises `Violation`.

    A master that hands its role over first is a slave when it stops. It is not judged, because a
    slave responds as usual, to send the consumer to the master.
    """
    role = cluster.parts(host).role
    consumer = JavaConsumer(cluster, host)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(consumer.run)
        await until(lambda: consumer.is_pulling, JOIN_S, JOIN_S / 5)
        was_master = role.is_master()
        await cluster.stop(host)
        await until(lambda: consumer.has_ended, LAST_RESPONSE_S, LAST_RESPONSE_S / 5)
        nursery.cancel_scope.cancel()
    # Behind blocked ports, the consumer sees neither a refusal nor the end of its connection.
    is_stranded = consumer.has_ended and consumer.is_pulling
    if is_stranded and was_master and role.is_master():
        raise Violation(BACKS_OFF, f"{host} closed a Java consumer's connection during its pull")
