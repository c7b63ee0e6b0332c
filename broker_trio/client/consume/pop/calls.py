"""Sends the requests of a popping group to one broker, ours or Apache's.

`Pollers` send the pops. `ReservationUpdates` sends the requests that renew or end a reservation:
`ack`, `change` and `dead_letter`. Those requests name it by its handle.

The methods raise a `ClientError`, such as `BrokerRefused`, `Unreachable` or `NoAnswer`. Retries are
up to the callers.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple, final

import anyio
from msgspec.structs import replace

from broker_trio.client.consume.group_calls import REJECT
from broker_trio.client.consume.membership import Membership
from broker_trio.client.consume.pop.reservation import HeldReservation, ReservationAction
from broker_trio.client.consume.queues.process_queue import HeldMessage
from broker_trio.client.consume.tag_filter import EVERYTHING
from broker_trio.client.routes.calls import answered
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.message import DELAY_LEVELS_S
from broker_trio.model.route import MessageQueue
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.lite.headers import PopLiteMessageRequestHeader, PopLiteMessageResponseHeader
from broker_trio.wire.lite.popped import popped_lite_messages
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest, ack_bits
from broker_trio.wire.pop.handles import PopHandle, PoppedMessage, popped_messages, stored_topic
from broker_trio.wire.pop.headers import (
    ANY_QUEUE,
    FROM_FIRST,
    ChangeInvisibleTimeRequestHeader,
    ChangeInvisibleTimeResponseHeader,
    DeadLetterRequestHeader,
    PopMessageRequestHeader,
    PopMessageResponseHeader,
)

POPPED: Final = (ResponseCode.SUCCESS, ResponseCode.POLLING_TIMEOUT, ResponseCode.PULL_NOT_FOUND)


class PopResult(NamedTuple):
    """The popped messages, and whether another pop would find more now."""

    reservations: list[HeldReservation]
    has_more: bool


class AckGroup(NamedTuple):
    """The key of one entry of a batch ack: messages whose handles differ only in the offset."""

    topic: str
    lite_topic: str | None
    handle: PopHandle


@final
class PopCalls:
    """The requests of one member."""

    def __init__(self, member: Membership) -> None:
        self._member = member
        self._calls = member.session.calls
        self._options = member.options
        retries_max = member.options.retries_max
        self._attempts_max = None if retries_max is None else retries_max + 1
        self._attempt_ids: dict[str, str] = {}  # by broker, of a lite pop without a response

    async def pop(self, topic: str, broker_name: str, count: int, wait_s: float) -> PopResult:
        """Reserve up to `count` messages of any queue, and wait up to `wait_s` for the first."""
        options = self._options
        wanted = options.filters.get(topic, EVERYTHING)
        header = PopMessageRequestHeader(
            consumer_group=options.group,
            topic=topic,
            queue_id=ANY_QUEUE,
            max_msg_nums=count,
            invisible_time=int(options.lease_s * 1_000),
            poll_time=int(wait_s * 1_000),
            born_time=0,  # The broker then uses its own clock, which may differ from ours.
            init_mode=FROM_FIRST,  # For a queue added after the poller has committed its starts.
            exp_type=wanted.kind,
            exp=wanted.expression,
            max_attempts=self._attempts_max,
            finds_crashes=True,
        )
        address = await self._member.session.broker_address(broker_name)
        response = await self._calls.ask(
            address, RequestCode.POP_MESSAGE, header, accept=POPPED, longer_s=wait_s
        )
        if response.code != ResponseCode.SUCCESS:
            return PopResult([], has_more=False)
        found = answered(response, PopMessageResponseHeader)
        popped = popped_messages(found, response.body, broker_name)
        is_apache = response.serialize is not Serialize.CBOR
        reservations = self._make_reservations(
            topic, broker_name, popped, found.lapsed, is_apache=is_apache
        )
        return PopResult(reservations, has_more=found.rest_num > 0)

    async def pop_lite(self, topic: str, broker_name: str, count: int, wait_s: float) -> PopResult:
        """Like `pop`, but from the member's lite topics.

        A broker that does not know the member's set refuses with SUBSCRIPTION_NOT_EXIST. If a
        response is lost, the next pop reuses the attempt id and gets the same messages. Otherwise
        their lite topics would be blocked until the reservations expire.
        """
        if broker_name not in self._attempt_ids:
            self._attempt_ids[broker_name] = self._member.session.entropy.randbytes(12).hex()
        header = PopLiteMessageRequestHeader(
            client_id=self._member.session.client_id,
            consumer_group=self._options.group,
            topic=topic,
            max_msg_num=count,
            invisible_time=int(self._options.lease_s * 1_000),
            poll_time=int(wait_s * 1_000),
            born_time=0,
            max_attempts=self._attempts_max,
            finds_crashes=True,
            needs_subscription=True,
            attempt_id=self._attempt_ids[broker_name],
        )
        address = await self._member.session.broker_address(broker_name)
        response = await self._calls.ask(
            address, RequestCode.POP_LITE_MESSAGE, header, accept=POPPED, longer_s=wait_s
        )
        del self._attempt_ids[broker_name]
        if response.code != ResponseCode.SUCCESS:
            return PopResult([], has_more=False)
        found = answered(response, PopLiteMessageResponseHeader)
        popped = popped_lite_messages(found, response.body, broker_name)
        reservations = self._make_reservations(
            topic, broker_name, popped, found.lapsed, is_apache=False
        )
        return PopResult(reservations, has_more=bool(found.rest_num))

    def _make_reservations(
        self,
        topic: str,
        broker_name: str,
        popped: list[PoppedMessage],
        lapsed: str | None,
        *,
        is_apache: bool,
    ) -> list[HeldReservation]:
        """Make a reservation for each popped message.

        `lapsed` lists the indexes of the messages whose earlier reservation has run out.
        """
        now = anyio.current_time()
        lapsed_indexes = (lapsed or "").split(",")
        return [
            HeldReservation(
                queue=MessageQueue(topic, broker_name, one.handle.queue_id),
                held=HeldMessage(one.message, since=now, is_repeat=str(index) in lapsed_indexes),
                handle=one.handle,
                attempt=one.attempt,
                expires=now + self._options.lease_s,
                is_apache=is_apache,
                lite_topic=one.lite_topic,
            )
            for index, one in enumerate(popped)
        ]

    async def ack(self, address: str, reservations: Sequence[HeldReservation]) -> None:
        """Acknowledge messages of one broker.

        The results for single messages are ignored: a reservation whose ack is refused no longer
        exists.
        """
        offsets: dict[AckGroup, list[int]] = {}
        for reservation in reservations:
            key = AckGroup(
                reservation.queue.topic,
                reservation.lite_topic,
                replace(reservation.handle, offset=0),
            )
            offsets.setdefault(key, []).append(reservation.handle.offset)
        acks = [
            BatchAck(
                consumer_group=self._options.group,
                topic=key.topic,
                queue_id=key.handle.queue_id,
                start_offset=key.handle.start,
                bits=ack_bits(key.handle.start, some),
                retry=key.handle.retry,
                revive_qid=key.handle.revive_qid,
                pop_time=key.handle.pop_time,
                invisible_time=key.handle.invisible_time,
                lite_topic=key.lite_topic,
            )
            for key, some in offsets.items()
        ]
        body = partial(encode_body, BatchAckRequest(reservations[0].queue.broker_name, acks))
        await self._calls.ask(address, RequestCode.BATCH_ACK_MESSAGE, body=body)

    async def change(
        self, address: str, reservation: HeldReservation, action: ReservationAction
    ) -> None:
        """Set when the message becomes visible again, for a renewal, a retry or a give-back."""
        backs_off = action is ReservationAction.RETRY and reservation.delay_s is None
        if action is ReservationAction.RENEW:
            seconds = self._options.lease_s
        elif backs_off:  # for Apache's broker: the default policy of a group
            seconds = DELAY_LEVELS_S[min(reservation.attempt, len(DELAY_LEVELS_S)) - 1]
        else:
            seconds = reservation.delay_s or 0.0
        header = ChangeInvisibleTimeRequestHeader(
            consumer_group=self._options.group,
            topic=self._find_stored_topic(reservation),
            queue_id=reservation.handle.queue_id,
            extra_info=str(reservation.handle),
            offset=reservation.handle.offset,
            invisible_time=int(seconds * 1_000),
            attempt=reservation.attempt,
            suspend=action in (ReservationAction.GIVE_BACK, ReservationAction.SUSPEND),
            back_off=backs_off,
            extend=action is ReservationAction.RENEW,
            lite_topic=reservation.lite_topic,
        )
        asked = anyio.current_time()
        response = await self._calls.ask(address, RequestCode.CHANGE_MESSAGE_INVISIBLETIME, header)
        new = answered(response, ChangeInvisibleTimeResponseHeader)
        reservation.expires = asked + seconds
        reservation.handle = replace(
            reservation.handle,
            start=reservation.handle.offset,
            pop_time=new.pop_time,
            invisible_time=new.invisible_time,
            revive_qid=new.revive_qid,
        )
        # With `retries_max` the pops carry that limit, and the group's does not apply.
        is_groups_last = new.attempts_max is not None and reservation.attempt >= new.attempts_max
        if (
            action is ReservationAction.RETRY
            and is_groups_last
            and self._options.retries_max is None
        ):
            reservation.on_dead_letter()

    async def dead_letter(self, address: str, reservation: HeldReservation) -> None:
        """Move the message to the group's dead letters, which also acknowledges it."""
        if reservation.is_apache:
            await self._member.calls.send_back(address, reservation.held.message, REJECT)
            reservation.on_dead_letter()
            await self.ack(address, [reservation])
            return
        header = DeadLetterRequestHeader(
            consumer_group=self._options.group,
            topic=self._find_stored_topic(reservation),
            queue_id=reservation.handle.queue_id,
            offset=reservation.handle.offset,
            cause=reservation.cause or None,
            pop_time=reservation.handle.pop_time,
            lite_topic=reservation.lite_topic,
        )
        await self._calls.ask(address, RequestCode.POP_DEAD_LETTER, header)
        reservation.on_dead_letter()

    def _find_stored_topic(self, reservation: HeldReservation) -> str:
        return stored_topic(self._options.group, reservation.queue.topic, reservation.handle.retry)
