"""Makes a send with a key wait for fresh key queues, unless one has just asked for them.

An operator may change a topic's queues once no key has unread messages, and none was sent for
`KEYS_TRUSTED_S`. A sender that went on with its old queues would then split a key among two. The
producer and the gRPC proxy each have one `KeyTrust`.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final, final

import anyio

from broker_trio.model.key_queues import KEYS_TRUSTED_S

WAIT_S: Final = 1.0  # Nameservers that are silent for longer must not stop the sends.
TOPICS_MAX: Final = 20_000


@dataclass(slots=True)
class _KeyLookup:
    """One request for a topic's route."""

    began: float
    done: anyio.Event = field(default_factory=anyio.Event)


@final
class KeyTrust:
    """`look_up` renews a topic's route and raises nothing. `start_soon` runs it in a task."""

    def __init__(
        self, look_up: Callable[[str], Awaitable[None]], start_soon: Callable[..., None]
    ) -> None:
        self._look_up = look_up
        self._start_soon = start_soon
        self._lookups: dict[str, _KeyLookup] = {}  # the last one of each topic

    def is_trusted(self, topic: str, now: float) -> bool:
        """Whether a send with a key may use the known route without `renew`."""
        lookup = self._lookups.get(topic)
        if lookup is None:
            return False
        if lookup.done.is_set():
            return now - lookup.began < KEYS_TRUSTED_S
        return now - lookup.began >= WAIT_S

    async def renew(self, topic: str, deadline: float) -> None:
        """Ask for the route, and wait for it briefly. Sends at the same time share one request."""
        now = anyio.current_time()
        lookup = self._lookups.get(topic)
        if lookup is None or lookup.done.is_set():
            if lookup is None and len(self._lookups) >= TOPICS_MAX:
                del self._lookups[next(iter(self._lookups))]
            lookup = self._lookups[topic] = _KeyLookup(now)
            self._start_soon(self._run, topic, lookup)
        with anyio.move_on_after(min(lookup.began + WAIT_S - now, (deadline - now) / 2)):
            await lookup.done.wait()

    async def _run(self, topic: str, lookup: _KeyLookup) -> None:
        try:
            await self._look_up(topic)
        finally:
            lookup.done.set()
