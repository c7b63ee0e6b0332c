"""Simulates a producer that knows one replica's address and never asks for a route.

With one such sender per replica, a run measures when the pair acknowledges sends, independently of
how fast clients update their routes. It also tests sends to a replica that is not the master.

The scenarios of automatic failover run these senders beside a normal producer. Each attempt and its
outcome go into the pair's *history*, which the checkers judge at the end of the run.
"""

from typing import Final, final

import trio

from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.sim.cluster.history import AttemptOutcome, SendAttempt
from broker_trio.sim.cluster.pair import NAME, Pair
from broker_trio.wire.frames.command import Command

RESPONSE_S: Final = 3.5  # longer than a master lets a send wait for its slave
PAUSE_S: Final = (0.2, 0.8)
# Response codes after which the message may or may not be stored.
DOUBTS: Final = frozenset(
    {
        ResponseCode.FLUSH_DISK_TIMEOUT,
        ResponseCode.SLAVE_NOT_AVAILABLE,
        ResponseCode.FLUSH_SLAVE_TIMEOUT,
    }
)


@final
class DirectSender:
    """Sends one message after the other to the replica on the host `target`."""

    def __init__(self, pair: Pair, target: str, topic: str) -> None:
        self.name = f"to-{target}"
        self.target = target
        self.is_on = True
        self._pair = pair
        self._address = f"{target}:{BROKER_PORT}"
        self._topic = topic
        self._count = 0

    async def run(self) -> None:
        """Send while `is_on`, until cancelled."""
        world = self._pair.world
        rng = world.rng(self.name)
        async with RemotingClient(through(world.network.host(self.name))) as client:
            while True:
                await trio.sleep(rng.uniform(*PAUSE_S))
                if self.is_on:
                    await self._send(client)

    async def _send(self, client: RemotingClient) -> None:
        self._count += 1
        body = f"{self.name}#{self._count}:".encode()
        sent = SendAttempt(self.name, self._count, self._topic, body, trio.current_time())
        self._pair.history.sent.append(sent)
        # These are group, topic, default topic, its queues, queue id, flags, time and flag.
        values = (self.name, self._topic, "TBW102", "4", "0", "0", "0", "0")
        header = dict[str, str | int | bool](zip("abcdefgh", values, strict=True))
        try:
            with trio.fail_after(RESPONSE_S):
                command = Command(RequestCode.SEND_MESSAGE_V2, ext=header, body=body)
                _note(sent, await client.call(self._address, command))
        except (Unreachable, trio.TooSlowError) as error:
            sent.outcome = AttemptOutcome.UNKNOWN
            sent.reason = str(error) or "no answer"
            await client.drop(self._address)
        sent.ended = trio.current_time()
        self._pair.world.log("sent", self.name, sent.number, sent.outcome.value, sent.code)


def _note(sent: SendAttempt, response: Command) -> None:
    sent.code = response.code
    sent.reason = response.remark or ""
    if response.code != ResponseCode.SUCCESS:
        sent.outcome = AttemptOutcome.UNKNOWN if response.code in DOUBTS else AttemptOutcome.REFUSED
        return
    ext = {key: str(value) for key, value in response.ext.items()}
    sent.outcome = AttemptOutcome.ACKED
    sent.broker = NAME
    sent.durability = ext["durability"]
    sent.queue_id = int(ext["queueId"])
    sent.queue_offset = int(ext["queueOffset"])
    sent.physical_offset = int(ext["msgId"][-16:], 16)  # the id ends with the log offset
