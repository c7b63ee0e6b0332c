"""Finds out whether this host can open a TCP connection to a server, and for how long it could not.

The nameservers probe the client ports of a pair's replicas. Automatic failover uses the results to
replace a master that runs but cannot be reached.

A probe sends no byte. The server's kernel completes the handshake, so a process that is busy, or
that has stopped reading its connections, passes. An *inconclusive probe* fails for a reason of this
host or of DNS: it says nothing about the server. So it resets the time for which the server has
been failing, just as a successful probe does.
"""

import errno
from math import inf
from typing import Final, final

import trio

from broker_trio.model.pair import AGE_MS_MAX, TEXT_CHARS_MAX, Reach
from broker_trio.runtime.addresses.lookups import NO_RESPONSE
from broker_trio.runtime.ambient import system_text
from broker_trio.runtime.seams import Clock, Network

LOOKUP_S: Final = 1.0
CONNECT_S: Final = 1.0
# Callers probe at this short interval while a failover may be near, as after a failed probe.
RETRY_S: Final = 0.5
GAP_S: Final = 3.0  # a longer gap between the ends of two probes also ends a run of failures
# The errors that count as a failure of the server. They come from its host, or from a router or
# firewall on the way to it. Any other error is inconclusive.
OF_THE_WAY: Final = frozenset(
    {errno.ECONNREFUSED, errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EACCES}
)


@final
class PortProbe:
    """Probes one `host:port`, and remembers the outcomes."""

    def __init__(self, address: str, network: Network, clock: Clock) -> None:
        """`network` must not use TLS, whose handshake would wait for a busy server's process."""
        self.address = address
        self._network = network
        self._clock = clock
        self._was_reached = False
        self._began = -inf  # of the last probe that has an outcome
        self._ended = -inf
        self._failing_since: float | None = None
        self._problem = ""

    async def probe(self) -> None:
        """Probe once. A resolver that hangs is waited for, so that lookups do not pile up."""
        began = self._clock.monotonic()
        try:
            target = await self._look_up()
            with trio.fail_after(CONNECT_S):
                stream = await self._network.connect(target)
        except trio.TooSlowError:
            self._note_failure(began, f"no response to the handshake within {CONNECT_S:g} s")
        except OSError as error:
            if error.errno is not None and error.errno in OF_THE_WAY:
                self._note_failure(began, system_text(error.errno))
            else:
                self.note_inconclusive(str(error))
        else:
            self._was_reached = True
            self._note_outcome(began, failing_since=None, problem="")
            await trio.aclose_forcefully(stream)

    async def _look_up(self) -> str:
        async def note_delay() -> None:
            while True:
                await trio.sleep(LOOKUP_S)
                self.note_inconclusive(NO_RESPONSE)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(note_delay)
            try:
                found: str | OSError = await self._network.look_up(self.address)
            except OSError as error:  # The nursery would wrap it in a group.
                found = error
            nursery.cancel_scope.cancel()
        if isinstance(found, OSError):
            raise found
        return found

    def note_inconclusive(self, why: str) -> None:
        """Forget the failures so far, because they may have another cause."""
        self._note_outcome(self._clock.monotonic(), failing_since=None, problem=why)

    def _note_failure(self, began: float, problem: str) -> None:
        is_continued = self.is_failing(self._clock.monotonic())
        since = self._failing_since if is_continued else max(began, self._ended)
        self._note_outcome(began, failing_since=since, problem=problem)

    def _note_outcome(self, began: float, *, failing_since: float | None, problem: str) -> None:
        self._began = max(self._began, began)
        self._ended = self._clock.monotonic()
        self._failing_since = failing_since
        self._problem = problem[:TEXT_CHARS_MAX]

    def is_failing(self, now: float) -> bool:
        """Return whether the last probe failed, and is recent."""
        return self._failing_since is not None and now - self._ended < GAP_S

    def report(self, now: float) -> Reach:
        """Return what the probes have found.

        `was_reached` says whether any probe has ever connected. `probed_ms` is the age of the last
        probe. `failing_ms` is for how long all probes have failed, or -1.
        """
        since = self._failing_since if self.is_failing(now) else None
        return Reach(
            address=self.address,
            was_reached=self._was_reached,
            probed_ms=int(min((now - self._began) * 1_000, AGE_MS_MAX)),
            failing_ms=-1 if since is None else int((self._ended - since) * 1_000),
            problem=self._problem,
        )
