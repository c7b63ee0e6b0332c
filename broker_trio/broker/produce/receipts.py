"""Responds to stored sends once they are as durable as the broker's mode asks.

    broker                 SEND_OK waits for      the response states the durability
    single, ASYNC_FLUSH    nothing                memory
    single, SYNC_FLUSH     the fsync              disk
    of a pair              the required copies    as above; with two, replicated or replicated_disk

A pair's epoch record says whether a send needs one copy or two.

A response is built when the wait ends, because the epoch record, and with it the meaning of
SEND_OK, may have changed meanwhile. In a pair each response carries the counter of its epoch, by
which a client can order the responses of different masters.

A *late* send is stored, but was not confirmed in time, so a failover may lose it. It gets
SYSTEM_ERROR, because the sends of Java and Go return normally at Apache's codes for that (10, 11
and 12). The response still has the message's position and Apache's code as fields, which our
clients read (`read_code` in wire/sends/reply.py).

The property WAIT is ignored: Spring's starter sets it to false without being asked.
"""

from collections import deque
from collections.abc import Sequence
from functools import lru_cache, partial
from itertools import groupby
from typing import Final, final

import msgspec

from broker_trio.broker.counters import Receipts
from broker_trio.broker.pair.acks import REMARKS, AckOutcome
from broker_trio.broker.role import BrokerRole
from broker_trio.model.codes import ResponseCode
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
    reply_template,
)

OK: Final = AckOutcome.OK  # Python 3.11 looks up the members of an enum slowly.
SUCCESS: Final = ResponseCode.SUCCESS
SYSTEM_ERROR: Final = ResponseCode.SYSTEM_ERROR
STEPPED_DOWN: Final = (
    "stored here, but this broker is no longer the master, and the new one may lack the message: "
    "send it again"
)


class StoredSend(msgspec.Struct, gc=False):
    """A single send or a batch that has been appended, and has no response yet."""

    reply: ReplyValues
    sizes: Sequence[int]  # the bytes of each record
    log_end: int  # the commit-log offset at which the last record ends


class StoredBatch(msgspec.Struct):
    """The sends that were appended together. Each sequence has one item for each send."""

    bursts: deque[Burst]  # the bursts that still wait for responses
    serializations: Sequence[int]
    opaques: Sequence[int]
    log_offsets: Sequence[int]
    log_ends: Sequence[int]
    queue_ids: Sequence[int]
    queue_offsets: Sequence[int]
    uniq_keys: Sequence[bytes]
    recall_handles: Sequence[bytes]  # empty unless the sends are timers
    responded: int = 0  # the number of sends that have their responses

    def reply_columns(self, begin: int, end: int) -> Columns:
        """Return the fields of these sends in the order in which the encoders expect them."""
        columns = (
            self.opaques[begin:end],
            self.log_offsets[begin:end],
            self.queue_ids[begin:end],
            self.queue_offsets[begin:end],
            self.uniq_keys[begin:end],
        )
        return (*columns, self.recall_handles[begin:end]) if self.recall_handles else columns

    def respond(self, code: int, frames: list[bytes]) -> None:
        """Give the responses of the next sends to their connections."""
        self.responded += len(frames)
        at = 0
        while at < len(frames):
            burst = self.bursts[0]
            own = frames[at : at + burst.waiting]
            at += len(own)
            burst.waiting -= len(own)
            if not burst.waiting:
                self.bursts.popleft()
            burst.session.respond_to_burst(burst, code, own)


@final
class SendReceipts:
    """Responds to the sends of one broker."""

    def __init__(
        self, role: BrokerRole, store: Store, counts: Receipts, region: str, trace: str
    ) -> None:
        self._role = role
        self._store = store
        self._counts = counts
        self._id_prefix = store.store_host.hex().upper().encode()
        self._cached_suffix = lru_cache(8)(partial(SendSuffix, region, trace))

    def respond_when_confirmed(self, request: Request, stored: StoredSend) -> Response | Parked:
        """Return the response to a single send or a batch, or park it until it is confirmed."""
        if self._role.acks is None and not self._store.is_sync:
            self._counts.memory += 1
            return Response(frame=SendReply(self._build_suffix("memory"), stored.reply))
        request.command.body = b""  # The commit log has the body, so it is freed for the wait.
        respond = partial(self._respond_to_send, request, stored)
        self._role.when_each_confirmed((stored.log_end,), respond)
        return PARKED

    def _respond_to_send(
        self, request: Request, stored: StoredSend, outcome: AckOutcome, _count: int
    ) -> None:
        """Respond to a send that has waited. `Acks` calls this in a pair, or else the flusher."""
        if outcome is OK:
            reply = SendReply(self._count_confirmed(1), stored.reply)
            request.respond(Response(frame=reply))
        else:
            self._counts.fail(outcome.value, 1)
            reply = SendReply(self._build_late_suffix(stored.log_end, outcome), stored.reply)
            request.respond(Response(SYSTEM_ERROR, self._describe_late(outcome), reply.ext()))

    def respond_to_batch_when_confirmed(self, stored: StoredBatch) -> None:
        """Respond to each of the sends as soon as it is confirmed, which may be now."""
        self._role.when_each_confirmed(stored.log_ends, partial(self._respond_to_batch, stored))
        for burst in stored.bursts:
            burst.session.park_burst(burst)

    def _respond_to_batch(self, stored: StoredBatch, outcome: AckOutcome, count: int) -> None:
        """Respond to the next `count` sends, which have the same outcome."""
        begin = stored.responded
        end = begin + count
        if outcome is OK:
            suffix = self._count_confirmed(count)
            for serialize, alike in groupby(stored.serializations[begin:end]):
                alike_end = stored.responded + len(list(alike))
                columns = stored.reply_columns(stored.responded, alike_end)
                value_count = len(columns) - 1  # The opaque is no value of a header field.
                template = reply_template(serialize, suffix, value_count)
                stored.respond(SUCCESS, encode_replies(template, self._id_prefix, columns))
            return
        self._counts.fail(outcome.value, count)
        remark = self._describe_late(outcome)
        for index in range(begin, end):  # Some of them may be on this disk, and others not.
            serialize = Serialize(stored.serializations[index])
            sample = Command(SYSTEM_ERROR, remark=remark, serialize=serialize)
            suffix = self._build_late_suffix(stored.log_ends[index], outcome)
            columns = stored.reply_columns(index, index + 1)
            stored.respond(SYSTEM_ERROR, encode_doubts(sample, suffix, self._id_prefix, columns))

    def _describe_late(self, outcome: AckOutcome) -> str:
        """Return the remark for a send that was stored, but not confirmed."""
        acks = self._role.acks
        if acks is not None and acks.has_stepped_down:
            return STEPPED_DOWN
        return f"{outcome.apache_name}: {REMARKS[outcome]}: send it again"

    def _count_confirmed(self, count: int) -> SendSuffix:
        """Count confirmed sends, and return the fields that state their durability."""
        durability = self._role.durability
        self._counts.add(durability, count)
        return self._build_suffix(durability)

    def _build_late_suffix(self, log_end: int, outcome: AckOutcome) -> SendSuffix:
        """Return the response fields for a send that timed out, with its local durability."""
        is_on_disk = self._store.is_sync and self._store.own_end >= log_end
        return self._build_suffix("disk" if is_on_disk else "memory", outcome.apache_name)

    def _build_suffix(self, durability: str, late: str = "") -> SendSuffix:
        acks = self._role.acks
        epoch = "" if acks is None else str(acks.epoch_counter)
        return self._cached_suffix(durability, epoch, late)
