"""Answers stored sends once they are as durable as the broker's mode asks, and states how durable.

    broker                 SEND_OK waits for      durability
    single, ASYNC_FLUSH    nothing                memory
    single, SYNC_FLUSH     the fsync              disk
    of a pair              the copies             by its epoch record

A message with WAIT=false never waits. A reply is built when the wait ends, because the record, and
so the meaning of SEND_OK, may have changed meanwhile. In a pair each reply carries the counter of
its epoch, by which a client can order the replies of different masters.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Final, final

from broker_trio.broker.metrics.counters import Receipts
from broker_trio.broker.pair.acks import REMARKS, AckOutcome
from broker_trio.broker.role import BrokerRole
from broker_trio.remoting.dispatch import PARKED, Burst, Parked, Request, Response
from broker_trio.store.store import Store
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.sends.reply import (
    Columns,
    ReplyValues,
    SendReply,
    SendSuffix,
    encode_doubts,
    encode_replies,
    reply_form,
)

OK: Final = AckOutcome.OK  # Python 3.11 looks up the members of an enum slowly
Answer = Callable[[AckOutcome, SendSuffix, slice], None]
"""Answers these of the sends that were stored together."""


@final
class SendReceipts:
    """Answers the sends of one broker."""

    def __init__(
        self, role: BrokerRole, store: Store, counts: Receipts, region: str, trace: str
    ) -> None:
        self._role, self._store, self._counts = role, store, counts
        self._id_prefix = store.store_host.hex().upper().encode()
        self._suffix_of = lru_cache(8)(partial(SendSuffix, region, trace))

    def answer(
        self, request: Request, values: ReplyValues, end: int, *, wait: bool
    ) -> Response | Parked:
        """Answer a single send or a batch, which ends at `end` in the commit log."""
        if not wait or (self._role.acks is None and not self._store.is_sync):
            self._counts.memory += 1
            return Response(frame=SendReply(self._suffix("memory"), values))

        def answer(outcome: AckOutcome, suffix: SendSuffix, _: slice) -> None:
            reply = SendReply(suffix, values)
            if outcome is OK:
                request.answer(Response(frame=reply))
            else:
                request.answer(Response(outcome, REMARKS[outcome], reply.ext()))

        request.command.body = b""  # the commit log has the body, so free it during the wait
        self._when_known((end,), answer)
        return PARKED

    def answer_burst(
        self, burst: Burst, serialize: Serialize, columns: Columns, ends: Sequence[int]
    ) -> None:
        """Answer each send of a burst as `answer` does."""

        def answer(outcome: AckOutcome, suffix: SendSuffix, part: slice) -> None:
            some = tuple([column[part] for column in columns])
            if outcome is OK:
                frames = encode_replies(reply_form(serialize, suffix), self._id_prefix, some)
            else:
                sample = Command(outcome, remark=REMARKS[outcome], serialize=serialize)
                frames = encode_doubts(sample, suffix, self._id_prefix, some)
            burst.answer(outcome, frames)

        self._when_known(ends, answer)

    def _when_known(self, ends: Sequence[int], answer: Answer) -> None:
        """Call `answer`, in their order, for the sends that end at `ends`."""
        store, answered = self._store, 0

        def done(outcome: AckOutcome, count: int) -> None:
            nonlocal answered
            first, answered = answered, answered + count
            if outcome is OK:
                durability = self._role.durability
                self._counts.add(durability, count)
                answer(outcome, self._suffix(durability), slice(first, answered))
                return
            self._counts.fail(outcome, count)
            for n in range(first, answered):
                durability = "disk" if store.is_sync and store.own_end >= ends[n] else "memory"
                answer(outcome, self._suffix(durability), slice(n, n + 1))

        self._role.when_each_confirmed(ends, done)

    def _suffix(self, durability: str) -> SendSuffix:
        acks = self._role.acks
        return self._suffix_of(durability, "" if acks is None else str(acks.epoch_counter))
