"""Implements the canary's probes of the nameservers, and of a broker by the remoting protocol.

A probe fetches the routes, or sends a message and pulls it again. app.py runs each path's probe
once a second by default.
"""

from collections.abc import Sequence
from typing import Final, Protocol, final

import trio

from broker_trio.canary.paths import PathTable
from broker_trio.client.errors import NoRoute
from broker_trio.client.routes.calls import Calls, number_of
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import BrokerTrioError
from broker_trio.model.message import PullSysFlag
from broker_trio.model.names import CANARY_GROUP, CANARY_TOPIC
from broker_trio.model.route import TopicRouteData
from broker_trio.model.subscription import TAG
from broker_trio.runtime.seams import Clock
from broker_trio.wire.headers.pull import PullMessageRequestHeader
from broker_trio.wire.headers.send import SendMessageRequestHeader
from broker_trio.wire.records.record import decode_records

NOT_VISIBLE_YET: Final = (
    ResponseCode.PULL_NOT_FOUND,
    ResponseCode.PULL_RETRY_IMMEDIATELY,
    ResponseCode.PULL_OFFSET_MOVED,
)
PULL_AGAIN_S: Final = 0.02


class ProbeFailed(BrokerTrioError):
    """The path does not work."""


class ProbeUnsupported(BrokerTrioError):
    """No broker offers the canary's topic, as in a cluster of Apache's: there is no path."""


class PathProbe(Protocol):
    """Probes one path, on connections that no other path uses."""

    async def run(self, address: str, body: bytes) -> None:
        """Return if the path works. Raises `BrokerTrioError`, or `trio.TooSlowError`."""
        ...

    async def disconnect(self, address: str) -> None:
        """Make the next probe connect again."""
        ...


@final
class RouteProbe:
    """Fetches the routes from any nameserver. If none responds, the known paths are kept."""

    def __init__(self, calls: Calls, nameservers: Sequence[str], table: PathTable) -> None:
        self._calls = calls
        self._table = table
        self._direct = Nameservers(calls, nameservers)
        self._shared = Nameservers(calls, nameservers, pair_addresses=True)

    async def run(self, address: str, body: bytes) -> None:
        """`address` has those of the nameservers, with ; between them."""
        nameservers = address.split(";")
        if set(nameservers) != set(self._direct.addresses):
            self._direct = self._direct.with_addresses(nameservers)
            self._shared = self._shared.with_addresses(nameservers)
        try:
            direct = await self._direct.route(CANARY_TOPIC)
            shared = await self._shared.route(CANARY_TOPIC)
        except NoRoute as error:
            self._table.update(TopicRouteData(), TopicRouteData(), trio.current_time())
            raise ProbeUnsupported("no broker of broker_trio is registered") from error
        self._table.update(direct, shared, trio.current_time())

    async def disconnect(self, address: str) -> None:
        """Disconnect and switch to the next nameserver, in case this one has outdated routes."""
        self._direct.turn()
        self._shared.turn()
        for nameserver in self._direct.addresses:
            await self._calls.disconnect(nameserver)


@final
class BrokerProbe:
    """Sends a message and pulls it at its offset. It commits no offset."""

    def __init__(self, calls: Calls, clock: Clock) -> None:
        self._calls = calls
        self._clock = clock

    async def run(self, address: str, body: bytes) -> None:
        if not address:
            raise ProbeFailed("the nameservers list no master")
        with trio.fail_after(self._calls.timeout_s):
            offset = await self._send_message(address, body)
            pulled = await self._pull_bodies(address, offset)
        if pulled != [body]:
            raise ProbeFailed(f"offset {offset} has another message than the one that was sent")

    async def disconnect(self, address: str) -> None:
        await self._calls.disconnect(address)

    async def _send_message(self, address: str, body: bytes) -> int:
        header = SendMessageRequestHeader(
            producer_group=CANARY_GROUP,
            topic=CANARY_TOPIC,
            default_topic=CANARY_TOPIC,
            default_topic_queue_nums=1,
            queue_id=0,
            sys_flag=0,
            born_timestamp=self._clock.wall_ms(),
            flag=0,
        )
        response = await self._calls.ask(address, RequestCode.SEND_MESSAGE, header, body)
        return number_of(response, "queueOffset", 0)

    async def _pull_bodies(self, address: str, offset: int) -> list[bytes]:
        header = PullMessageRequestHeader(
            consumer_group=CANARY_GROUP,
            topic=CANARY_TOPIC,
            queue_id=0,
            queue_offset=offset,
            max_msg_nums=1,
            sys_flag=PullSysFlag.SUBSCRIPTION | PullSysFlag.SUSPEND,
            commit_offset=0,
            suspend_timeout_millis=int(self._calls.timeout_s * 1_000),
            subscription="*",
            sub_version=0,
            expression_type=TAG,
        )
        accept = (ResponseCode.SUCCESS, *NOT_VISIBLE_YET)
        while True:
            response = await self._calls.ask(
                address, RequestCode.PULL_MESSAGE, header, accept=accept
            )
            if response.code == ResponseCode.SUCCESS:
                return [message.body for message in decode_records(response.body)]
            await trio.sleep(PULL_AGAIN_S)
