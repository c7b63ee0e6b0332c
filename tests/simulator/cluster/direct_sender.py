"""Simulates producers that are simpler than our client, to measure when a pair acknowledges sends.

A `DirectSender` knows one replica's address and never asks for a route. With one for each replica,
a run does not depend on how fast clients update their routes, and also tests sends to a slave.

A `RoutedSender` asks one nameserver before each send, and tries no other. That is what a Java
client does when it starts, and then every 30 s.

Each attempt and its outcome go into the pair's history, which the checkers judge at the run's end.
"""

from typing import Final, final

import trio

from broker_trio.client.errors import NoRoute
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers, masters
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.wire.frames.command import Command
from broker_trio.wire.sends.reply import read_code
from tests.simulator.cluster.history import AttemptOutcome, SendAttempt
from tests.simulator.cluster.pair import NAME, Pair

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
                    self._count += 1
                    attempt = _begin_attempt(self._pair, self.name, self._count, self._topic)
                    await _send(self._pair, client, self._address, attempt)


@final
class RoutedSender:
    """Sends to the master that a given nameserver names."""

    name: Final = "routed"

    def __init__(self, pair: Pair, topic: str, client: RemotingClient) -> None:
        self._pair = pair
        self._topic = topic
        self._count = 0
        self._client = client
        self._calls = Calls(client, timeout_s=RESPONSE_S)

    async def create_topic(self) -> None:
        """Send a first message to the master, which creates the topic."""
        problem = await self._send_to(f"{self._pair.master_name()}:{BROKER_PORT}")
        assert not problem, problem

    async def send_through(self, nameserver: str) -> str:
        """Send one message by this nameserver's route. Return why it failed, or ""."""
        nameservers = Nameservers(self._calls, [f"{nameserver}:{NAMESERVER_PORT}"])
        try:
            address = masters(await nameservers.route(self._topic)).get(NAME)
        except NoRoute:
            return "it has no route"
        return "its route has no master" if address is None else await self._send_to(address)

    async def _send_to(self, address: str) -> str:
        self._count += 1
        attempt = _begin_attempt(self._pair, self.name, self._count, self._topic)
        await _send(self._pair, self._client, address, attempt)
        return "" if attempt.outcome is AttemptOutcome.ACKED else f"{address}: {attempt.reason}"


def _begin_attempt(pair: Pair, sender: str, number: int, topic: str) -> SendAttempt:
    body = f"{sender}#{number}:".encode()
    attempt = SendAttempt(sender, number, topic, body, trio.current_time())
    pair.history.sent.append(attempt)
    return attempt


async def _send(pair: Pair, client: RemotingClient, address: str, sent: SendAttempt) -> None:
    # These are group, topic, default topic, its queues, queue id, flags, time and flag.
    values = (sent.producer, sent.topic, "TBW102", "4", "0", "0", "0", "0")
    header = dict[str, str | int | bool](zip("abcdefgh", values, strict=True))
    try:
        with trio.fail_after(RESPONSE_S):
            command = Command(RequestCode.SEND_MESSAGE_V2, ext=header, body=sent.body)
            _note(sent, await client.call(address, command))
    except (Unreachable, trio.TooSlowError) as error:
        sent.outcome = AttemptOutcome.UNKNOWN
        sent.reason = str(error) or "no answer"
        await client.drop(address)
    sent.ended = trio.current_time()
    pair.world.log("sent", sent.producer, sent.number, sent.outcome.value, sent.code)


def _note(sent: SendAttempt, response: Command) -> None:
    sent.code = read_code(response)
    sent.reason = response.remark or ""
    if response.code != ResponseCode.SUCCESS:
        sent.outcome = AttemptOutcome.UNKNOWN if sent.code in DOUBTS else AttemptOutcome.REFUSED
        return
    ext = {key: str(value) for key, value in response.ext.items()}
    sent.outcome = AttemptOutcome.ACKED
    sent.broker = NAME
    sent.durability = ext["durability"]
    sent.queue_id = int(ext["queueId"])
    sent.queue_offset = int(ext["queueOffset"])
    sent.physical_offset = int(ext["msgId"][-16:], 16)  # the id ends with the log offset
