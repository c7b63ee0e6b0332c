"""Compiles and applies the SQL92 filters of consumers, and handles CHECK_CLIENT_CONFIG (46).

Filters cost CPU time, so all filters of a broker share one *allowance* of work. Its unit is one
operator applied to one byte of properties (store/log/sieve.py). While some is left, a pull is
served at once. Once it is used up, pulls wait in a queue and take turns: in each iteration of the
event loop, one pull goes on with a full allowance. So other clients are served in between, however
many filters there are.

An allowance that is not used up also grows back with the time between two pulls, so that cheap
filters seldom wait. A pull or a pop is *cold* if it must read from the disk.

Nothing is stored: clients send the expression with each heartbeat or pull.
"""

from functools import partial
from typing import Final, final

import trio

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.sql.compiler import Selector, compile_sql, length_problem
from broker_trio.model.sql.matching import forget_verdicts
from broker_trio.model.subscription import SQL92, TAG, SubscriptionData
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.store.log.reader import GetResult, StoreReader
from broker_trio.store.log.sieve import WORK_MAX, Sieve, work_of
from broker_trio.wire.access.rights import ANY_ACCOUNT
from broker_trio.wire.bodies.client import decode_check_client_config

KEPT_MAX: Final = 1_024  # compiled filters; a dropped one is compiled again when it is needed
KEPT_CHARACTERS_MAX: Final = 256 << 10
FORGET_EVERY: Final = 16  # compilations, after which the cached results of all filters are dropped
COMPILE_WORK: Final = 400  # the cost of one character; each compilation is charged 100 extra
WORK_PER_S: Final = 400_000_000
RENEWED_PER_S: Final = 5 * WORK_PER_S
COLD_MAX: Final = 4  # pulls that read from the device at the same time

QueuePosition = tuple[str, int, int]  # topic, queue id, queue offset


@final
class SqlFilters:
    """The SQL92 filters of one broker. `matched` and `skipped` count the messages of pulls."""

    def __init__(self, reader: StoreReader) -> None:
        self.matched = self.skipped = 0
        self._reader = reader
        self._kept: dict[str, Selector] = {}
        self._kept_characters = self._compilations = 0
        self._allowance = WORK_MAX
        self._pulled_at = 0.0
        self._line = trio.Lock()
        self._cold = trio.Semaphore(COLD_MAX)

    def routes(self) -> tuple[Route[None], ...]:
        return (
            Route(RequestCode.CHECK_CLIENT_CONFIG, None, self._check, ANY_ACCOUNT, "reads",
                  processor="heartbeat"),
        )  # fmt: skip

    def _check(self, request: Request, _header: None) -> Response | Later:
        command = request.command
        subscription = decode_check_client_config(command.body, command.serialize).subscription_data
        command.body = b""  # the request may have to wait
        text = None if subscription is None else sql_of(subscription)
        return Response() if text is None else partial(self._check_in_turn, text)

    async def _check_in_turn(self, text: str) -> Response:
        await self._turn()
        self.compile_selector(text)
        return Response()

    def get_nowait(
        self, text: str, position: QueuePosition, count: int, size: int | None
    ) -> GetResult:
        """The selected messages. Raises `Refused`, or `trio.WouldBlock` if `get` is needed."""
        if self._allowance <= 0:
            raise trio.WouldBlock
        before = self._pulled_at
        self._pulled_at = trio.current_time()
        if text in self._kept:  # or else the time of a failed compilation would renew it
            renewed = int((self._pulled_at - before) * RENEWED_PER_S)
            self._allowance = min(self._allowance + renewed, WORK_MAX)
        sieve = Sieve(self.compile_selector(text), *position)
        try:
            return self._count_matches(
                self._reader.sift_nowait(sieve, count, size), sieve, position
            )
        finally:
            self._allowance -= sieve.work
            self._pulled_at = trio.current_time()

    async def get(
        self, text: str, position: QueuePosition, count: int, size: int | None
    ) -> GetResult:
        """As `get_nowait`, but waits for its turn and for the device. Raises `OSError`."""
        await self._turn()
        try:
            return self.get_nowait(text, position, count, size)
        except trio.WouldBlock:
            async with self._cold:
                sieve = Sieve(self.compile_selector(text), *position)
                result = await self._reader.sift(sieve, count, size)
                self._allowance -= sieve.work
                await self._turn()  # the next cold pull has had its own turn long ago
                return self._count_matches(result, sieve, position)

    def may_match(self, text: str, properties: bytes) -> bool:
        """Whether to wake a held pull for a new message. In doubt the pull itself finds out."""
        selector = self._kept.get(text)
        if selector is None or self._allowance <= 0:
            return True
        self._allowance -= work_of(selector, len(properties))
        return selector.matches(properties)

    async def _turn(self) -> None:
        """Wait for this request's turn, and refill the allowance.

        After one very long task step, leave about as much time to other clients.
        """
        async with self._line:
            if self._allowance < -2 * WORK_MAX:
                await trio.sleep(-self._allowance / WORK_PER_S)
            self._allowance = WORK_MAX

    def _count_matches(self, result: GetResult, sieve: Sieve, position: QueuePosition) -> GetResult:
        self.matched += result.count
        self.skipped += sieve.next_offset - position[2] - result.count
        return result

    def compile_selector(self, text: str) -> Selector:
        """Return the compiled expression, which is kept for the next time. Raises `Refused`."""
        selector = self._kept.get(text)
        if selector is not None:
            return selector
        self._allowance -= COMPILE_WORK * (len(text) + 100)
        try:
            selector = self._kept[text] = compile_sql(text)
        except ValueError as error:
            raise Refused(ResponseCode.SUBSCRIPTION_PARSE_FAILED, str(error)) from error
        self._kept_characters += len(text)
        self._compilations += 1
        if self._compilations % FORGET_EVERY == 0:
            for kept in self._kept.values():
                forget_verdicts(kept.matches)
        while len(self._kept) > KEPT_MAX or self._kept_characters > KEPT_CHARACTERS_MAX:
            oldest = next(iter(self._kept))
            del self._kept[oldest]
            self._kept_characters -= len(oldest)
        return selector


def sql_of(subscription: SubscriptionData) -> str | None:
    """The expression of an SQL92 subscription, or None for one by tags. Raises `Refused`."""
    kind = subscription.expression_type or TAG
    if kind == TAG:
        return None
    if kind != SQL92:
        remark = f"unknown expression type {kind[:32]!r}, known are TAG and SQL92"
        raise Refused(ResponseCode.SUBSCRIPTION_PARSE_FAILED, remark)
    if problem := length_problem(subscription.sub_string):  # so that it never waits in memory
        raise Refused(ResponseCode.SUBSCRIPTION_PARSE_FAILED, problem)
    return subscription.sub_string
