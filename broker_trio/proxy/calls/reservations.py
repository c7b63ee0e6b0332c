"""Handles AckMessage, ChangeInvisibleDuration and ForwardMessageToDeadLetterQueue.

These gRPC calls end or change the reservation of a received message, which the client names by its
receipt handle. A master gets the matching request of the pop protocol. All three can be repeated
without harm, so they wait out a failover.

Clients acknowledge each message by a call of its own. The acks that come in one socket read go to a
master as one request.
"""

from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, final

import msgspec
import trio

from broker_trio.client.routes.calls import BodyOf
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.proxy.calls.access import CallSender
from broker_trio.proxy.calls.context import (
    CallContext,
    deadline_of,
    finish_entries,
    set_status,
    succeed,
)
from broker_trio.proxy.calls.tokens import ReceiptHandle, read_handle
from broker_trio.proxy.cluster.facts import GroupAndTopic
from broker_trio.proxy.cluster.masters import MasterAway
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.grpc.schema import Proto, milliseconds, pb
from broker_trio.proxy.status import CallRefused, StatusCode, refusal_of
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import Header
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest, BatchAckResult
from broker_trio.wire.pop.handles import stored_topic
from broker_trio.wire.pop.headers import (
    ORDERED_REVIVE_QID,
    ChangeInvisibleTimeRequestHeader,
    DeadLetterRequestHeader,
)

INVISIBLE_MS_MAX: Final = 12 * 3_600_000
ENTRIES_MAX: Final = 1_024  # of one call, and of one request to a master
GIVE_BACK_S: Final = 30.0
BACK_OFF_BELOW_MS: Final = 1_000  # Node's push consumer takes the seconds of a back-off for ms
NO_SUCH_RESERVATION: Final = {ResponseCode.MESSAGE_ILLEGAL.value: StatusCode.INVALID_RECEIPT_HANDLE}
_OK: Final = StatusCode.OK.value


@final
class AckCall:
    """An AckMessage call, which is finished when the last of its entries has a status."""

    __slots__ = ("call", "open_entries", "response")

    def __init__(self, call: GrpcCall, count: int) -> None:
        self.call = call
        self.open_entries = count
        self.response = pb.AckMessageResponse()

    def set_entry_status(self, entry: Proto, refusal: CallRefused | None) -> None:
        if refusal is None:
            entry.status.code = _OK
        else:
            set_status(entry.status, refusal)
        self.open_entries -= 1
        if not self.open_entries:
            finish_entries(self.call, self.response)


class WaitingAck(msgspec.Struct, frozen=True):
    """One entry of a call, until the master has responded."""

    ack_call: AckCall
    entry: Proto
    ack: BatchAck


class AckBatchKey(NamedTuple):
    """Acks with the same key can share one request."""

    broker_name: str
    names: GroupAndTopic


@final
class ReservationCalls:
    """The calls that name a receipt handle."""

    def __init__(self, context: CallContext) -> None:
        self._context = context
        self._open_batches: dict[AckBatchKey, list[WaitingAck]] = {}

    def ack(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        """Add each entry to a batch, which a task sends after the current socket read."""
        names = self._context.authorize_consumer(sender, request.group, request.topic)
        entries = request.entries
        if not 0 < len(entries) <= ENTRIES_MAX:
            text = f"the request has {len(entries)} entries, allowed are 1 to {ENTRIES_MAX}"
            raise CallRefused(StatusCode.BAD_REQUEST, text)
        ack_call = AckCall(call, len(entries))
        for given in entries:
            entry = ack_call.response.entries.add(
                message_id=given.message_id, receipt_handle=given.receipt_handle
            )
            try:
                handle = read_handle(given.receipt_handle)
            except CallRefused as refusal:
                ack_call.set_entry_status(entry, refusal)
                continue
            ack = BatchAck(
                consumer_group=names.group,
                topic=names.topic,
                queue_id=handle.queue_id,
                start_offset=handle.offset,
                retry=handle.retry,
                revive_qid=_choose_revive_qid(handle),
                pop_time=handle.pop_time,
                lite_topic=handle.lite_topic,
            )
            batch = self._find_open_batch(AckBatchKey(handle.broker_name, names))
            batch.append(WaitingAck(ack_call, entry, ack))

    def _find_open_batch(self, key: AckBatchKey) -> list[WaitingAck]:
        """The batch that has room and is not sent yet. A new one is started if there is none."""
        batch = self._open_batches.get(key)
        if batch is None or len(batch) >= ENTRIES_MAX:
            batch = []
            self._open_batches[key] = batch
            self._context.tasks.run(self._send_batch, key, batch)
        return batch

    async def _send_batch(self, key: AckBatchKey, batch: list[WaitingAck]) -> None:
        if self._open_batches.get(key) is batch:
            del self._open_batches[key]
        broker = key.broker_name
        deadline = max(deadline_of(batch[0].ack_call.call), deadline_of(batch[-1].ack_call.call))
        body = partial(encode_body, BatchAckRequest(broker, [waiting.ack for waiting in batch]))
        code = RequestCode.BATCH_ACK_MESSAGE
        try:
            response = await self._ask_master(broker, key.names.topic, code, None, deadline, body)
            refusals = _read_refused_acks(broker, response)
        except CallRefused as refusal:
            refusals = dict.fromkeys(range(len(batch)), CallRefused(refusal.code, refusal.text))
        for index, waiting in enumerate(batch):
            waiting.ack_call.set_entry_status(waiting.entry, refusals.get(index))

    async def change(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        names = self._context.authorize_consumer(sender, request.group, request.topic)
        handle = read_handle(request.receipt_handle)
        invisible_ms = milliseconds(request.invisible_duration)
        if not 0 <= invisible_ms <= INVISIBLE_MS_MAX:
            text = f"the invisible duration is {invisible_ms} ms, allowed are 0 to 12 h"
            raise CallRefused(StatusCode.ILLEGAL_INVISIBLE_TIME, text)
        header = _make_change(names, handle, invisible_ms, suspend=request.suspend)
        code = RequestCode.CHANGE_MESSAGE_INVISIBLETIME
        await self._ask_master(handle.broker_name, names.topic, code, header, deadline_of(call))
        succeed(call, pb.ChangeInvisibleDurationResponse(receipt_handle=request.receipt_handle))

    async def dead_letter(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        names = self._context.authorize_consumer(sender, request.group, request.topic)
        handle = read_handle(request.receipt_handle)
        header = _make_dead_letter(names, handle, cause=None)
        code = RequestCode.POP_DEAD_LETTER
        await self._ask_master(handle.broker_name, names.topic, code, header, deadline_of(call))
        succeed(call, pb.ForwardMessageToDeadLetterQueueResponse())

    async def _ask_master(
        self,
        broker: str,
        topic: str,
        code: RequestCode,
        header: Header | None,
        deadline: float,
        body: bytes | BodyOf = b"",
    ) -> Command:
        """The successful response of the broker that a handle names. Raises `CallRefused`."""
        masters = self._context.masters
        facts = self._context.facts
        await facts.require_broker(topic, broker, StatusCode.INVALID_RECEIPT_HANDLE, deadline)

        async def attempt() -> Command:
            response = await masters.attempt(broker, code, header, deadline, body)
            if response.code == ResponseCode.SYSTEM_BUSY:  # a new master still reads reservations
                raise MasterAway(broker, response.remark or "it is busy")
            return response

        response = await masters.retry(attempt, deadline)
        if response.code:
            raise refusal_of(broker, response, NO_SUCH_RESERVATION)
        return response


def _read_refused_acks(broker: str, response: Command) -> dict[int, CallRefused]:
    """The refused entries of a batch ack, by their index."""
    if not response.body:
        return {}
    try:
        refused = decode_body(response.body, response.serialize, BatchAckResult).refused
    except RemoteProtocolError as error:
        raise CallRefused(StatusCode.INTERNAL_SERVER_ERROR, f"{broker}: {error}") from None
    return {
        one.index: refusal_of(broker, Command(one.code, remark=one.remark), NO_SUCH_RESERVATION)
        for one in refused
    }


def _choose_revive_qid(handle: ReceiptHandle) -> int:
    """Return the revive queue id for a request about this handle.

    This field of a pop handle marks an ordered pop by the value `ORDERED_REVIVE_QID`. A lite topic
    is ordered in any group, and masters must make changes of its reservations durable.
    """
    return 0 if handle.lite_topic is None else ORDERED_REVIVE_QID


def _make_change(
    names: GroupAndTopic, handle: ReceiptHandle, invisible_ms: int, *, suspend: bool
) -> ChangeInvisibleTimeRequestHeader:
    """Build the request that changes how long a message stays invisible.

    A push consumer changes the time to report a failure. A simple consumer wants more time.
    """
    has_failed = handle.is_push and not suspend
    return ChangeInvisibleTimeRequestHeader(
        consumer_group=names.group,
        topic=stored_topic(names.group, names.topic, handle.retry),
        queue_id=handle.queue_id,
        extra_info=f"0 {handle.pop_time} 0 {_choose_revive_qid(handle)}",
        offset=handle.offset,
        invisible_time=invisible_ms,
        suspend=suspend,
        attempt=handle.attempt,
        extend=not handle.is_push and not suspend,
        back_off=has_failed and invisible_ms < BACK_OFF_BELOW_MS,
        lite_topic=handle.lite_topic,
    )


def _make_dead_letter(
    names: GroupAndTopic, handle: ReceiptHandle, cause: str | None
) -> DeadLetterRequestHeader:
    return DeadLetterRequestHeader(
        consumer_group=names.group,
        topic=stored_topic(names.group, names.topic, handle.retry),
        queue_id=handle.queue_id,
        offset=handle.offset,
        cause=cause,
        pop_time=handle.pop_time,
        lite_topic=handle.lite_topic,
    )


async def fail_delivery(
    context: CallContext, names: GroupAndTopic, handle: ReceiptHandle, attempts_max: int, cause: str
) -> None:
    """Report a failed attempt in the name of a client that could not read the message.

    The message comes again after the group's back-off, or becomes a dead letter.
    """
    header: Header
    if handle.attempt >= attempts_max:
        code = RequestCode.POP_DEAD_LETTER
        header = _make_dead_letter(names, handle, cause)
    else:
        code = RequestCode.CHANGE_MESSAGE_INVISIBLETIME
        change = _make_change(names, handle, 0, suspend=False)
        header = msgspec.structs.replace(change, extend=False, back_off=True)
    deadline = trio.current_time() + GIVE_BACK_S
    with suppress(MasterAway):  # then its reservation runs out, which counts the attempt too
        await context.masters.ask(handle.broker_name, code, header, deadline)


async def give_back(
    context: CallContext, names: GroupAndTopic, handles: list[ReceiptHandle]
) -> None:
    """Make messages that no client has read visible at once, without counting the attempt."""
    code = RequestCode.CHANGE_MESSAGE_INVISIBLETIME
    deadline = trio.current_time() + GIVE_BACK_S
    with suppress(MasterAway):  # then their reservations run out
        for handle in handles:
            header = _make_change(names, handle, 0, suspend=True)
            await context.masters.ask(handle.broker_name, code, header, deadline)
