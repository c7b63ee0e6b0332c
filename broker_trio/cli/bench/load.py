"""Generates the load of `bench`: tasks that send at a rate, and consumers that count arrivals.

    produce   wait until the next message is due ─▶ send ─▶ receipt ─▶ meter
    consume   subscribe from the first message on ─▶ meter, until it has caught up
    e2e       produce, and subscribe in the same process: from due to delivered, on one clock

With a rate, the *pace* gives each message a time at which it is *due*. After a stall, late messages
keep their due times, so that their latencies include the wait. A load takes its send function as an
argument, so that tests can pass their own.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple, final

import trio

from broker_trio.cli.bench.meter import Meter
from broker_trio.client.errors import ClientError, InvalidArgument
from broker_trio.ops.causes import cause_of
from broker_trio.ops.pace import Pace

FAILED_PAUSE_S: Final = 0.05  # The pause after a failed send, if the rate is unlimited.
IDLE_S: Final = 2.0  # A consumer counts as caught up after this time without a message.
LAST_DELIVERIES_S: Final = 5.0  # how long deliveries are waited for after the last send
STAMP_BYTES: Final = 64  # The smallest e2e body, which has room for a `Stamp`.
FOREVER_S: Final = 365 * 86_400.0

Send = Callable[[bytes], Awaitable[None]]
"""Sends one body, or a batch of it. Raises `ClientError`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadPlan:
    """The size of a load. It ends after `seconds` of measuring or `count` messages."""

    tasks: int = 64
    rate: float = 0.0
    size: int = 128
    batch: int = 1  # messages that one send carries
    seconds: float | None = 10.0
    count: int | None = None
    warm_up_s: float = 2.0
    expected_s: float = 0.0  # --expected-interval, to correct for coordinated omission; 0: none


class Stamp(NamedTuple):
    """The stamp in an e2e message: its run, when it was sent, and when it was due."""

    run: str
    sent: float
    due: float


def stamped(stamp: Stamp, size: int) -> bytes:
    """Build a body that begins with the stamp, padded to `size` bytes.

    The times are not rounded, or the first message could seem due before the measurement began.
    """
    return f"{stamp.run} {stamp.sent!r} {stamp.due!r} ".encode().ljust(size, b".")


def stamp_of(body: bytes, run: str) -> Stamp | None:
    """The stamp; None for a message of another run or program."""
    parts = body[:STAMP_BYTES].split(b" ", 3)
    if len(parts) != 4 or parts[0] != run.encode():
        return None
    try:
        return Stamp(run, float(parts[1]), float(parts[2]))
    except ValueError:
        return None


@final
class Producing:
    """Sends messages according to a plan. `body(sent, due)` builds each message's body."""

    def __init__(
        self, send: Send, plan: LoadPlan, meter: Meter, body: Callable[[float, float], bytes]
    ) -> None:
        self.plan = plan
        self.meter = meter
        self.in_flight = self.begun = 0
        self._send = send
        self._body = body
        self._pace = Pace(plan.rate / plan.batch, meter.begin, catch_up=True)

    @property
    def missed(self) -> int:
        """Messages that were due before the end and were never sent."""
        ended = self.meter.ended
        return 0 if ended is None else self._pace.missed(ended) * self.plan.batch

    async def run(self) -> None:
        """Send until the time or the count is over; messages in flight then are given up."""
        plan = self.plan
        meter = self.meter
        deadline = meter.measured_from + plan.seconds if plan.seconds is not None else None
        with trio.CancelScope() as scope:
            if deadline is not None:
                scope.deadline = deadline
            async with trio.open_nursery() as nursery:
                for _ in range(plan.tasks):
                    nursery.start_soon(self._task, scope)
        now = trio.current_time()
        meter.ended = now if deadline is None else min(now, deadline)

    async def _task(self, over: trio.CancelScope) -> None:
        """Send until cancelled, and cancel all tasks by `over` once the count is reached.

        A rate of 0 is unlimited, so each message is due when it is sent. A failed send is counted,
        but an invalid argument ends the load, because every send would fail in the same way.
        """
        plan = self.plan
        meter = self.meter
        while True:
            due = self._pace.take(trio.current_time())
            await trio.sleep_until(max(due, trio.current_time()))
            sent = trio.current_time()
            if not plan.rate:
                due = sent
            self.in_flight += 1
            self.begun += plan.batch
            try:
                await self._send(self._body(sent, due))
                now = trio.current_time()
                size = plan.size * plan.batch
                expected_s = plan.expected_s
                meter.done(now, sent, due, size, count=plan.batch, expected_s=expected_s)
            except InvalidArgument:
                raise
            except ClientError as error:
                meter.failed(trio.current_time(), cause_of(error), plan.batch)
                if not plan.rate:
                    await trio.sleep(FAILED_PAUSE_S)
            finally:
                self.in_flight -= 1
            if plan.count is not None and meter.messages + meter.failures >= plan.count:
                over.cancel()


@final
class Consuming:
    """Counts arriving messages, until `count` came or none for `idle_s` (None: never)."""

    def __init__(self, meter: Meter, *, count: int | None, idle_s: float | None) -> None:
        self.meter = meter
        self._count = count
        self._idle_s = idle_s
        self._last = meter.begin
        self._over = trio.Event()

    def arrived(self, size: int, age_s: float) -> None:
        """Count one message. The first begins the measurement: joining the group is not in it."""
        now = trio.current_time()
        meter = self.meter
        if not meter.messages:
            meter.begin = meter.measured_from = now
        meter.done(now, now - age_s, now - age_s, size)
        self._last = now
        if self._count is not None and meter.messages >= self._count:
            self._over.set()

    async def wait(self, seconds: float | None) -> None:
        """Wait for the end, at most `seconds`; the measurement ends with the last arrival."""
        self._last = trio.current_time()  # joining the group may have taken longer than `idle_s`
        with trio.move_on_after(seconds if seconds is not None else FOREVER_S):
            while not self._over.is_set():
                if self._idle_s is None:
                    await self._over.wait()
                    break
                with suppress(trio.TooSlowError), trio.fail_at(self._last + self._idle_s):
                    await self._over.wait()
                if trio.current_time() >= self._last + self._idle_s:
                    break
        self.meter.ended = self._last


@final
class Delivering:
    """Counts the arrivals of an e2e load, by the stamps in its messages."""

    def __init__(self, run: str, meter: Meter) -> None:
        self.delivered = 0  # Includes the warm-up.
        self._run = run
        self._meter = meter
        self._expected: int | None = None
        self._all_arrived = trio.Event()

    def arrived(self, body: bytes) -> None:
        """Count a delivery under its due time, so that one arriving after the end still counts."""
        stamp = stamp_of(body, self._run)
        if stamp is None:
            return
        self.delivered += 1
        now = trio.current_time()
        self._meter.done(now, stamp.sent, stamp.due, len(body), at=stamp.due)
        if self._expected is not None and self.delivered >= self._expected:
            self._all_arrived.set()

    async def wait_for_deliveries(self, expected: int) -> None:
        """Wait until `expected` messages have arrived, for at most `LAST_DELIVERIES_S`."""
        self._expected = expected
        if self.delivered < expected:
            with trio.move_on_after(LAST_DELIVERIES_S):
                await self._all_arrived.wait()
