"""Keeps all groups' cursors and reservations, and notes what the next record must say. No I/O.

Changes of reservations and cursors are saved as records of the commit log, by journal.py. The
handlers of pops and acks move a reservation through these states; a *change* sets a new invisible
time:

    pop ─▶ in flight ── ack ─▶ gone
              │ change ─▶ waiting ─┐
              └─ its time passes ──┴─▶ ready ─▶ the next pop, or a dead letter

Deadlines are by the table's own clock. It runs with the monotonic clock, and each record carries
its reading, so that the slave and the next start go on from there: a reservation may last longer
than it should, and never shorter.

A reservation with an early ack stays until the messages before it are acknowledged, because a
redelivery of an earlier message must repeat this one too.

A lite topic has a `QueueReservations` like any queue, and is also listed in
`ReservationTable.lite`.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice, takewhile
from typing import Final, Protocol, final

import msgspec

from broker_trio.broker.pop.reservations import (
    ATTEMPT,
    NO_GRANT,
    READY,
    UNCOUNTED,
    WAITING,
    LitePart,
    QueueReservations,
    Reservation,
)
from broker_trio.runtime.seams import Clock

GRANTS_MAX: Final = 100_000  # beyond it a pop's reservations have neither holder nor attempt id
EXPIRED_A_STEP: Final = 1_000
NAMED_MS: Final = 30_000  # how long a holder counts as connected after a proxy has named it
EVENTS: Final = ("acknowledged", "redelivered", "expired", "released", "deleted")


class Grant(msgspec.Struct, eq=False):
    """The unacknowledged messages of one pop. `session` is 0 once they are known to be received."""

    number: int
    group: str
    holder: str
    attempt_id: str
    session: int = 0
    granted_ms: int = 0
    reservations: dict[tuple[QueueReservations, int], None] = {}


class ReservationHolder(msgspec.Struct, eq=False):
    """A proxy's client that has reservations, which end at `until_ms` unless it is named again."""

    until_ms: int
    grants: dict[int, Grant] = {}


class GroupReservations(msgspec.Struct, eq=False):
    """One group in one topic. `resets` is the count of its offset resets in the last record."""

    queues: dict[int, QueueReservations] = {}
    count: int = 0
    resets: int = 0
    pops: int = 0


class LiteReservations(msgspec.Struct, eq=False):
    """One group's active lite topics in one parent, by name, and their count of reservations."""

    queues: dict[str, QueueReservations] = {}
    count: int = 0


class ReservationWatcher(Protocol):
    """Acts on the changes of a `ReservationTable`. See `PopState` in state.py."""

    def note_dirty(self) -> None:
        """There is something for the next record."""

    def note_sooner(self) -> None:
        """The next deadline may be earlier than it was."""

    def note_ready(self, queue: QueueReservations, /) -> None:
        """A queue has a message for the next pop."""

    def note_ended(self, queue: QueueReservations, count: int, /) -> None:
        """Reservations of a queue have ended."""


@final
class ReservationTable:
    """All cursors and reservations of one broker. Each method is atomic."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._shift_ms = 0
        self.events = Counter(dict.fromkeys(EVENTS, 0))
        self.groups: dict[str, GroupReservations] = {}  # by `topic@group`
        self._watcher: ReservationWatcher
        self.clear()

    def attach(self, watcher: ReservationWatcher) -> None:
        """Call this once, before the first change. The table is built before its watcher."""
        self._watcher = watcher

    def clear(self) -> None:
        """Forget everything, and note no changes until `is_logged` is set."""
        for queue in self.queues():
            queue.is_dropped = True
        self.groups.clear()
        self.is_logged = False  # true on the master, whose changes go into the commit log
        self.count = 0
        self.queue_count = 0
        self.lite_queue_count = 0
        self.lite: dict[tuple[str, str], LiteReservations] = {}  # by parent and group
        self._last_grant = 0
        self.grants: dict[int, Grant] = {}
        self.holders: dict[str, ReservationHolder] = {}
        self.attempts: dict[tuple[str, str, str], Grant] = {}  # by group, holder and attempt id
        self.dirty: dict[QueueReservations, None] = {}
        self.dropped: dict[tuple[str, int], None] = {}  # by key and queue id, until it is logged
        self._timed: dict[QueueReservations, int] = {}  # lower bounds of the queues' deadlines
        self.soonest_ms = READY

    def now_ms(self) -> int:
        return int(self._clock.monotonic() * 1_000) + self._shift_ms

    def set_clock(self, now_ms: int) -> None:
        self._shift_ms += now_ms - self.now_ms()
        self._watcher.note_sooner()

    # -- queues -----------------------------------------------------------------------------------

    def queues(self) -> Iterator[QueueReservations]:
        return (queue for group in self.groups.values() for queue in group.queues.values())

    def find(self, key: str, queue_id: int) -> QueueReservations | None:
        group = self.groups.get(key)
        return None if group is None else group.queues.get(queue_id)

    def open(self, key: str, queue_id: int, cursor: int) -> QueueReservations:
        """Begin a group's state in a queue."""
        queue = QueueReservations(key, queue_id, cursor)
        self.groups.setdefault(key, GroupReservations()).queues[queue_id] = queue
        self.queue_count += 1
        if queue.lite is not None:
            reservations = self.lite.setdefault(
                (queue.lite.parent, queue.group), LiteReservations()
            )
            reservations.queues[queue.lite.name] = queue
            self.lite_queue_count += 1
        self._mark_dirty(queue)
        return queue

    def drop(self, queue: QueueReservations) -> None:
        """Forget a cursor and its reservations, so the group goes on at its committed offset."""
        group = self.groups[queue.key]
        if self.grants:
            for reservation in queue.reservations_from(0):
                self._remove_from_grant(queue, reservation.offset, reservation.grant)
        self._add_to_counts(queue, -queue.count)
        del group.queues[queue.queue_id]
        if not group.queues:
            del self.groups[queue.key]
        self.queue_count -= 1
        queue.is_dropped = True
        self._timed.pop(queue, None)
        self.dirty.pop(queue, None)
        if self.is_logged:
            self.dropped[queue.key, queue.queue_id] = None
            self._watcher.note_dirty()
        if queue.lite is None:
            self._watcher.note_ready(queue)
        else:
            self._forget_lite_queue(queue.lite, queue.group)
        self._watcher.note_ended(queue, queue.count)

    def _forget_lite_queue(self, part: LitePart, group: str) -> None:
        reservations = self.lite[part.parent, group]
        del reservations.queues[part.name]
        self.lite_queue_count -= 1
        if not reservations.queues:
            del self.lite[part.parent, group]

    def count_group_reservations(self, queue: QueueReservations) -> int:
        """Count the group's reservations in the queue's topic, or in all names of its parent."""
        if queue.lite is None:
            return self.groups[queue.key].count
        return self.lite[queue.lite.parent, queue.group].count

    def move(self, queue: QueueReservations, cursor: int) -> None:
        queue.cursor = cursor
        self._mark_dirty(queue)

    def skip_to(self, queue: QueueReservations, offset: int) -> int:
        """Treat all messages before `offset` as acknowledged; return how many had a reservation."""
        passed = list(
            takewhile(lambda reservation: reservation.offset < offset, queue.reservations_from(0))
        )
        for reservation in passed:
            self.remove(queue, reservation.offset)
        if offset > queue.cursor:
            self.move(queue, offset)
        return len(passed)

    # -- reservations -----------------------------------------------------------------------------

    def lend(
        self, queue: QueueReservations, offsets: Sequence[int], due_ms: int, grant: int
    ) -> None:
        """Reserve messages at or after the cursor. The caller moves the cursor past them."""
        queue.extend(offsets, due_ms, ATTEMPT, grant)
        self._add_to_counts(queue, len(offsets))
        if grant:
            self.grants[grant].reservations.update({(queue, offset): None for offset in offsets})
        self._arm(queue, due_ms)

    def put(self, queue: QueueReservations, reservation: Reservation) -> None:
        """Add or replace a reservation."""
        self._replace(queue, reservation)
        self._mark_dirty(queue, reservation.offset)

    def release(self, queue: QueueReservations, reservation: Reservation) -> None:
        """Make a message ready for the next pop."""
        self.put(queue, Reservation(reservation.offset, READY, reservation.state | WAITING))

    def remove(self, queue: QueueReservations, offset: int) -> bool:
        """Remove a reservation; return whether there was one."""
        grant = queue.remove(offset)
        if grant is None:
            return False
        queue.lapsed.discard(offset)
        if queue.lite is not None and not queue.count:
            self._timed.pop(queue, None)  # or `expire` would visit thousands of idle names
        self._add_to_counts(queue, -1)
        self._remove_from_grant(queue, offset, grant)
        self._mark_dirty(queue, offset)
        self._watcher.note_ended(queue, 1)
        return True

    def acknowledge(self, queue: QueueReservations, offset: int, *, is_ordered: bool) -> bool:
        """End a reservation, or note its early ack. Return whether this is its first ack."""
        if not is_ordered or offset <= queue.lowest:
            was_reserved = self.remove(queue, offset)
            self.apply_early_acks(queue)
            return was_reserved
        reservation = queue.get_unacknowledged(offset)
        if reservation is None:
            return False
        queue.lapsed.discard(offset)
        # A repeat would be for the failure of another message, so it costs no attempt.
        self.put(queue, Reservation(offset, READY, (reservation.state | UNCOUNTED) & ~WAITING))
        return True

    def apply_early_acks(self, queue: QueueReservations) -> None:
        """Remove the reservations with an early ack that no unacknowledged message precedes."""
        while queue.begins_with_early_ack:
            self.remove(queue, queue.lowest)

    def void_early_acks(self, queue: QueueReservations) -> None:
        """Cancel the queue's early acks, so that those messages follow a redelivered one."""
        acknowledged = (
            reservation for reservation in queue.reservations_from(0) if reservation.has_early_ack
        )
        for reservation in list(islice(acknowledged, queue.early_acks)):
            self.release(queue, reservation)

    def expire(self) -> int:
        """Make some expired reservations ready, and count them. That needs no record."""
        now_ms = self.now_ms()
        room = EXPIRED_A_STEP
        due = (queue for queue, due_ms in self._timed.items() if due_ms <= now_ms)
        for queue in list(islice(due, EXPIRED_A_STEP)):
            for reservation in queue.take_expired(now_ms, room):
                if not reservation.state & WAITING:
                    queue.lapsed.add(reservation.offset)
                    if self.is_logged:
                        self.events["expired"] += 1
                self._replace(
                    queue, Reservation(reservation.offset, READY, reservation.state | WAITING)
                )
                room -= 1
            if (soonest_ms := queue.soonest_ms) == READY:
                del self._timed[queue]
            else:
                self._timed[queue] = soonest_ms
        self.soonest_ms = min(self._timed.values(), default=READY)
        return EXPIRED_A_STEP - room

    def _replace(self, queue: QueueReservations, reservation: Reservation) -> None:
        old_grant = queue.put(reservation)
        if reservation.grant:
            self.grants[reservation.grant].reservations[queue, reservation.offset] = None
        if old_grant is None:
            self._add_to_counts(queue, 1)
        elif old_grant != reservation.grant:
            self._remove_from_grant(queue, reservation.offset, old_grant)
        if reservation.due_ms == READY:
            self._watcher.note_ready(queue)
        else:
            self._arm(queue, reservation.due_ms)

    def _add_to_counts(self, queue: QueueReservations, step: int) -> None:
        self.count += step
        self.groups[queue.key].count += step
        if queue.lite is not None:
            self.lite[queue.lite.parent, queue.group].count += step

    def _arm(self, queue: QueueReservations, due_ms: int) -> None:
        if due_ms < self._timed.get(queue, READY):
            self._timed[queue] = due_ms
            if due_ms < self.soonest_ms:
                self.soonest_ms = due_ms
                self._watcher.note_sooner()

    def _mark_dirty(self, queue: QueueReservations, offset: int = READY) -> None:
        """Note that the next record needs the queue, and the reservation at `offset` if given."""
        if not self.is_logged:
            return
        if offset < queue.logged_cursor:
            queue.changed.add(offset)
        if not self.dirty:
            self._watcher.note_dirty()
        self.dirty[queue] = None

    # -- grants -----------------------------------------------------------------------------------

    def new_grant(self, group: str, holder: str, attempt_id: str, session: int) -> int:
        """Return the number for the reservations of one pop; the caller must make at least one."""
        if not (holder or attempt_id) or len(self.grants) >= GRANTS_MAX:
            return NO_GRANT
        grant = Grant(self._last_grant + 1, group, holder, attempt_id, session, self.now_ms())
        self.add_grant(grant)
        return grant.number

    def add_grant(self, grant: Grant) -> None:
        self.grants[grant.number] = grant
        self._last_grant = max(self._last_grant, grant.number)
        if grant.attempt_id:
            self.attempts[grant.group, grant.holder, grant.attempt_id] = grant
        if grant.holder:
            holder = self.holders.setdefault(
                grant.holder, ReservationHolder(self.now_ms() + NAMED_MS)
            )
            holder.grants[grant.number] = grant

    def _remove_from_grant(self, queue: QueueReservations, offset: int, number: int) -> None:
        if number == NO_GRANT:
            return
        grant = self.grants[number]
        del grant.reservations[queue, offset]
        if grant.reservations:
            return
        del self.grants[grant.number]
        key = (grant.group, grant.holder, grant.attempt_id)
        if self.attempts.get(key) is grant:
            del self.attempts[key]
        if grant.holder:
            del self.holders[grant.holder].grants[grant.number]
            if not self.holders[grant.holder].grants:
                del self.holders[grant.holder]


def reservations_of(grant: Grant) -> list[tuple[QueueReservations, Reservation]]:
    """The reservations of a grant, by queue and offset."""
    reservations = sorted(grant.reservations, key=lambda one: (one[0].key, one[0].queue_id, one[1]))
    return [
        (queue, reservation) for queue, offset in reservations if (reservation := queue.get(offset))
    ]
