"""Keeps fresh statuses of the other replica and, while they matter, of the nameservers.

Automatic failover (autopilot.py) decides from these responses to PAIR_STATUS. The nameservers
matter while a slave misses its master, or while a proposed change of roles waits for their consent.
A status with `witness` set is a nameserver's.

Each address has its own task, so one that hangs delays no other. The survey drops a connection that
times out. So it cannot use the connections on which the broker registers, because a nameserver
forgets a broker when such a connection closes.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, final

import msgspec
import trio

from broker_trio.broker.failover.rules import BEAT_S
from broker_trio.broker.pair.machine import NEVER
from broker_trio.broker.pair.replica import PairSettings
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import MemberStatus
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.runtime.seams import Clock
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command, Serialize

FRESH_S: Final = 1.0  # how long a response is waited for, and how long it counts
URGENT_S: Final = 0.05  # the polling interval in the first second after nameservers are needed


class Surveyed(NamedTuple):
    """Holds the outcome of the request that was sent at `sent`."""

    sent: float = NEVER
    status: MemberStatus | None = None
    refused: bool = False  # the host refused the connection, so no process listens there


@final
class Survey:
    """Polls statuses, and calls `on_response` after each outcome."""

    def __init__(
        self, settings: PairSettings, clock: Clock, on_response: Callable[[], None]
    ) -> None:
        self._settings = settings
        self._clock = clock
        self._on_response = on_response
        self._nameservers = tuple(dict.fromkeys(settings.nameservers))
        self._last = dict.fromkeys((settings.peer, *self._nameservers), Surveyed())
        self._needed = trio.Event()
        self._needed_since = NEVER

    def peer(self, now: float) -> Surveyed:
        """Return the last outcome for the other replica, or an empty one if that is stale."""
        return self._find_fresh(self._settings.peer, now)

    def nameservers(self, now: float) -> tuple[MemberStatus, ...]:
        """Return the fresh statuses of nameservers."""
        statuses = (self._find_fresh(address, now).status for address in self._nameservers)
        return tuple(one for one in statuses if one is not None and one.witness)

    def _find_fresh(self, address: str, now: float) -> Surveyed:
        last = self._last[address]
        return last if now - last.sent < FRESH_S else Surveyed()

    def need_nameservers(self, *, needed: bool) -> None:
        """Start or stop asking the nameservers."""
        if needed and not self._needed.is_set():
            self._needed_since = self._clock.monotonic()
            self._needed.set()
        elif not needed and self._needed.is_set():
            self._needed = trio.Event()

    async def run(self, client: RemotingClient) -> None:
        """Ask until cancelled."""
        async with trio.open_nursery() as nursery:
            for address in self._nameservers:
                nursery.start_soon(self._poll_nameserver, client, address)
            while True:
                await self._poll(client, self._settings.peer)
                await trio.sleep(BEAT_S)

    async def _poll_nameserver(self, client: RemotingClient, address: str) -> None:
        while True:
            await self._needed.wait()
            await self._poll(client, address)
            is_urgent = self._clock.monotonic() - self._needed_since < FRESH_S
            await trio.sleep(URGENT_S if is_urgent else BEAT_S)

    async def _poll(self, client: RemotingClient, address: str) -> None:
        """Ask once. A failure is an outcome like any other: the rules name it as an obstacle."""
        sent = self._clock.monotonic()
        naming = bodies.Naming(broker_name=self._settings.broker_name)
        try:
            with trio.fail_after(FRESH_S):
                found = Surveyed(sent, await ask(client, address, RequestCode.PAIR_STATUS, naming))
        except Unreachable as error:
            found = Surveyed(sent, refused=isinstance(error.__cause__, ConnectionRefusedError))
        except (Refused, RemoteProtocolError, trio.TooSlowError):
            found = Surveyed(sent)
            await client.drop(address)
        self._last[address] = found
        self._on_response()


async def ask_log_range(client: RemotingClient, settings: PairSettings) -> range | None:
    """Return the commit-log offsets that the other replica has, or None if it reports none.

    Retention asks before it deletes segments for space, to log whether another copy of them exists.
    """
    naming = bodies.Naming(broker_name=settings.broker_name)
    try:
        with trio.fail_after(BEAT_S):  # The disk is filling meanwhile.
            status = await ask(client, settings.peer, RequestCode.PAIR_STATUS, naming)
    except (Unreachable, Refused, RemoteProtocolError, trio.TooSlowError):
        return None
    return None if status.disk is None else range(status.disk.log_begin, status.log_end)


async def ask(
    client: RemotingClient, address: str, code: RequestCode, body: msgspec.Struct
) -> MemberStatus:
    """Return the status in the response. Raises `Unreachable`, `Refused`, `RemoteProtocolError`."""
    command = Command(code, body=bodies.encode(body), serialize=Serialize.CBOR)
    response = await client.call(address, command)
    if response.code != ResponseCode.SUCCESS:
        raise Refused(ResponseCode.SYSTEM_ERROR, f"{address}: {response.remark}")
    return bodies.decode(response.body, MemberStatus)
