"""Builds the response to a pop, from which clients make the handles (wire/pop/handles.py).

A `PopWish` is the request, and a `PopBatch` the messages that it got.

Clients build most handles themselves, from these lists in Apache's format. `t` is the *retry
marker*: 0 if the message is in the popped topic, and 1 or 2 if in one of the group's retry topics.

    startOffsetInfo   t queueId start;…
    msgOffsetInfo     t queueId offset,offset,…;…
    orderCountInfo    t qo<queueId>%<offset> earlier deliveries;t queueId their minimum;…

A first delivery is the stored record, unchanged. In an unordered pop, a redelivery gets a raised
`reconsumeTimes` and a ready-made handle whose `start` is its own offset. A batch ack has a bit for
each offset from `start` on, so sharing a `start` with much newer messages would make it huge.

A *lite pop* reads the lite topics of one parent.
"""

from typing import Final, NamedTuple

from msgspec.structs import replace

from broker_trio.broker.consume.reading import BACKLOG_MIN
from broker_trio.broker.pop.reservations import QueueReservations, lite_part_of
from broker_trio.broker.pop.taking import PopBatch, PopDelivery, PopWish, count_earlier_attempts
from broker_trio.broker.produce.send_back import RECONSUME_TIMES_MAX
from broker_trio.model.lite import RETURNED_OFFSETS
from broker_trio.model.message import PROPERTIES_SIZE_MAX, PROPERTY_POP_CK
from broker_trio.model.names import pop_retry_topic_v1
from broker_trio.remoting.dispatch import Response
from broker_trio.store.lite.records import inner_properties
from broker_trio.wire.frames.command import Ext
from broker_trio.wire.pop.handles import IN_RETRY_V1, IN_RETRY_V2, IN_TOPIC, PopHandle
from broker_trio.wire.pop.headers import ORDERED_REVIVE_QID
from broker_trio.wire.records.record import reconsume_times_of, rewritten, stored_properties

HANDLE_NAME: Final = PROPERTY_POP_CK.encode() + b"\x01"


def pop_fields(wish: PopWish, pop_time: int, rest: int = 0) -> Ext:
    """Return the fields that every response needs, since clients do not check them for null."""
    fields: Ext = {
        "popTime": str(pop_time),
        "invisibleTime": str(wish.invisible_ms),
        "reviveQid": str(ORDERED_REVIVE_QID if wish.is_ordered else 0),
        "restNum": str(rest),
    }
    for name in wish.start_warnings:
        fields[name] = "true"
    return fields


def build_response(batch: PopBatch, pop_time: int, rest: int, broker_name: str) -> Response:
    """Build the response to a pop, after which `rest` more messages are available.

    A record is rewritten with a ready-made handle in three cases: it is a redelivery in an
    unordered pop, it comes from a retry topic, or it may have an old handle among its stored
    properties, which the client would use. For all others the client builds the handle.

    A client that `finds_crashes` also learns which messages have lapsed, and so may have crashed
    their consumer.
    """
    wish = batch.wish
    records = []
    attempts = []
    offsets: dict[QueueReservations, list[int]] = {}
    starts: dict[QueueReservations, int] = {}  # of the messages that bring no handle
    for delivery in batch.deliveries:
        queue = delivery.queue
        offset = delivery.offset
        attempt = delivery.attempt
        record = delivery.record
        offsets.setdefault(queue, []).append(offset)
        has_handle = False
        is_repeated = attempt > 1 and not wish.is_ordered
        if is_repeated or queue.topic != wish.topic or HANDLE_NAME in record:
            record, has_handle = add_handle(wish, delivery, pop_time, broker_name)
            attempt += count_earlier_attempts(wish, queue, delivery.record)
        if not has_handle and offset <= starts.get(queue, offset):
            starts[queue] = offset
        records.append(record)
        attempts.append(str(attempt))
    ext = pop_fields(wish, pop_time, rest)
    ext["startOffsetInfo"] = ";".join(
        f"{_find_retry_marker(wish, queue)} {queue.queue_id} {starts.get(queue, min(taken))}"
        for queue, taken in offsets.items()
    )
    ext["msgOffsetInfo"] = ";".join(
        f"{_find_retry_marker(wish, queue)} {queue.queue_id} {','.join(map(str, sorted(taken)))}"
        for queue, taken in offsets.items()
    )
    if wish.is_ordered:
        ext["orderCountInfo"] = _format_order_counts(wish, batch.deliveries)
    ext["attempts"] = ",".join(attempts)
    if wish.finds_crashes and any(queue.lapsed for queue in offsets):
        ext["lapsed"] = format_lapsed(batch.deliveries)
    return Response(ext=ext, body=records, backlog_count=len(records) if rest >= BACKLOG_MIN else 0)


def build_lite_response(batch: PopBatch, pop_time: int, rest: int, broker_name: str) -> Response:
    """Build a lite pop's response. It lists no offsets, because each record has its lite offset.

    A dead letter that was sent back is stored in the group's pop retry topic, so it is rewritten to
    look like a message of the parent. Handles and lapsed messages are otherwise as in an ordered
    pop: see `build_response`.
    """
    wish = batch.wish
    records = []
    attempts = []
    counts = []
    for delivery in batch.deliveries:
        attempts.append(
            delivery.attempt + count_earlier_attempts(wish, delivery.queue, delivery.record)
        )
        is_returned = delivery.queue.stored_topic != wish.topic
        shown = _show_in_parent(wish, delivery) if is_returned else delivery
        if is_returned or HANDLE_NAME in shown.record:
            records.append(add_handle(wish, shown, pop_time, broker_name).record)
        else:
            records.append(shown.record)
        counts.append("0" if shown.attempt == 1 else f"0 qo0%{shown.offset} {shown.attempt - 1}")
    ext = pop_fields(wish, pop_time, rest)
    ext["orderCountInfo"] = ";".join(counts)
    ext["attempts"] = ",".join(map(str, attempts))
    if wish.finds_crashes and any(queue.lapsed for queue in batch.queues):
        ext["lapsed"] = format_lapsed(batch.deliveries)
    return Response(ext=ext, body=records, backlog_count=len(records) if rest >= BACKLOG_MIN else 0)


def _show_in_parent(wish: PopWish, delivery: PopDelivery) -> PopDelivery:
    """Make a dead letter that was sent back look like a message of the popped parent."""
    part = lite_part_of(delivery.queue)
    offset = RETURNED_OFFSETS + delivery.offset
    properties = stored_properties(delivery.record).replace(
        inner_properties((part.parent, part.name), delivery.offset),
        inner_properties((wish.topic, part.name), offset),
    )
    record = rewritten(delivery.record, wish.topic, reconsume_times_of(delivery.record), properties)
    return replace(delivery, offset=offset, record=record)


def format_lapsed(deliveries: list[PopDelivery]) -> str:
    """List the indexes of the messages whose last delivery timed out with no failure reported."""
    return ",".join(
        str(index) for index, one in enumerate(deliveries) if one.offset in one.queue.lapsed
    )


def _find_retry_marker(wish: PopWish, queue: QueueReservations) -> str:
    if queue.stored_topic == wish.topic:
        return IN_TOPIC
    return IN_RETRY_V1 if queue.topic == pop_retry_topic_v1(wish.group, wish.topic) else IN_RETRY_V2


class RewrittenRecord(NamedTuple):
    """A record to deliver. It has no handle if its properties had no room for one."""

    record: bytes
    has_handle: bool


def add_handle(
    wish: PopWish, delivery: PopDelivery, pop_time: int, broker_name: str
) -> RewrittenRecord:
    """Give a record its handle, the popped topic's name, and the count of its attempts."""
    queue = delivery.queue
    record = delivery.record
    handle = PopHandle(
        start=delivery.offset,
        pop_time=pop_time,
        invisible_time=wish.invisible_ms,
        revive_qid=ORDERED_REVIVE_QID if wish.is_ordered else 0,
        retry=_find_retry_marker(wish, queue),
        broker_name=broker_name,
        queue_id=queue.queue_id,
        offset=delivery.offset,
    )
    stored = stored_properties(record)
    separator = b"\x02" if stored[-1:] not in {b"", b"\x02"} else b""
    properties = b"%s%s%s%s\x02" % (stored, separator, HANDLE_NAME, str(handle).encode())
    has_room = len(properties) <= PROPERTIES_SIZE_MAX
    times = min(reconsume_times_of(record) + delivery.attempt - 1, RECONSUME_TIMES_MAX)
    record = rewritten(record, wish.topic, times, properties if has_room else stored)
    return RewrittenRecord(record, has_room)


def _format_order_counts(wish: PopWish, deliveries: list[PopDelivery]) -> str:
    """List how often each repeated message was delivered before, and each queue's least count."""
    counts = []
    least: dict[str, int] = {}
    for delivery in deliveries:
        queue = delivery.queue
        attempt = delivery.attempt
        retry = _find_retry_marker(wish, queue)
        if attempt > 1:
            counts.append(f"{retry} qo{queue.queue_id}%{delivery.offset} {attempt - 1}")
        key = f"{retry} {queue.queue_id}"
        least[key] = min(attempt - 1, least.get(key, attempt))
    return ";".join([*counts, *(f"{key} {count}" for key, count in least.items())])
