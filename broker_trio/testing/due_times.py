"""Finds when a broker's waiting messages are due, and delivers them after a jump of the clock.

`RocketMQ.jump` uses this, so that a test need not wait for a delay. Messages wait in three ways: as
timers, in the delay levels, and in the reservations of pop, which hide a popped message until it is
due again. A retry may be in any of them.
"""

from typing import Final

import trio

from broker_trio.broker.assembly import BrokerParts
from broker_trio.broker.pop.reservations import READY, WAITING, QueueReservations, Reservation
from broker_trio.model.names import SCHEDULE_TOPIC
from broker_trio.store.queues.units import decode_unit

CHECK_S: Final = 0.002


async def find_due_times(parts: BrokerParts, now_ms: int) -> list[int]:
    """Return due times in ms since 1970. The earliest is that of the next waiting message."""
    found = await _find_due_times_of_levels(parts)
    if parts.timers.tracker.pending.messages:
        found.append((_find_next_timer_second(parts) + 1) * 1_000)
    table_ms = parts.pop.state.table.now_ms()
    found += [now_ms + reservation.due_ms - table_ms for _, reservation in _find_pop_retries(parts)]
    return found


async def deliver_due(parts: BrokerParts, now_ms: int, jumped_ms: int) -> None:
    """Return when consumers can get all that is due, or when the broker cannot store it."""
    table = parts.pop.state.table
    # Reservations ignore the wall clock, so move them.
    for queue, reservation in _find_pop_retries(parts):
        due_ms = reservation.due_ms - jumped_ms
        table.put(queue, reservation._replace(due_ms=due_ms if due_ms > table.now_ms() else READY))
    await parts.timers.next_round()
    while parts.timers.late_ms and not parts.timers.is_stalled:
        await parts.timers.next_round()
    refused = parts.schedule.refused
    parts.schedule.wake()
    while parts.schedule.refused == refused:
        if all(due_ms > now_ms for due_ms in await _find_due_times_of_levels(parts)):
            break
        await trio.sleep(CHECK_S)
    await parts.store.wait_flushed(parts.store.log.max_offset)


def _find_next_timer_second(parts: BrokerParts) -> int:
    pending = parts.timers.tracker.pending
    filed = (one for page in pending.in_order(64) for one in page)
    return next(second for second, offset in filed if pending.may_be_of(offset, None))


async def _find_due_times_of_levels(parts: BrokerParts) -> list[int]:
    """Return when the first waiting message of each delay level is due.

    The consume queues of delay levels store that time in the field `tags_code`.
    """
    found = []
    for level, offset, end in parts.schedule.progress():
        queue = parts.store.queues.get(SCHEDULE_TOPIC, level - 1)
        if queue is not None and offset < end:
            unit = decode_unit(await queue.units(offset, 1))
            if unit is not None:
                found.append(unit.tags_code)
    return found


def _find_pop_retries(parts: BrokerParts) -> list[tuple[QueueReservations, Reservation]]:
    """The reservations that wait for a time, without those of running handlers."""
    return [
        (queue, reservation)
        for queue in parts.pop.state.table.queues()
        for reservation in queue.reservations_from(0)
        if reservation.state & WAITING and reservation.due_ms != READY
    ]
