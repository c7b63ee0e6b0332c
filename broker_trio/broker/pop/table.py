"""Keeps the cursors and leases of all groups, and notes what the next record must say. No I/O.

Changes of leases and cursors are saved as records of the commit log, by journal.py. The handlers of
pops and acks move a lease through these states; a *change* sets a new invisible time:

    pop ─▶ in flight ── ack ─▶ gone
              │ change ─▶ waiting ─┐
              └─ its time passes ──┴─▶ ready ─▶ the next pop, or a dead letter

Deadlines are by the table's own clock. It runs with the monotonic clock, and each record carries
its reading, so that the slave and the next start go on from there: a lease may last longer than it
should, and never shorter.

A lease with an early ack stays until the messages before it are acknowledged, because a redelivery
of an earlier message must repeat this one too.

A lite topic has a `QueueLeases` like any queue, and is also listed in `LeaseTable.lite`.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice, takewhile
from typing import Final, Protocol, final

import msgspec

from broker_trio.broker.pop.leases import (
    ATTEMPT,
    NO_GRANT,
    READY,
    UNCOUNTED,
    WAITING,
    LitePart,
    PopLease,
    QueueLeases,
)
from broker_trio.runtime.seams import Clock

GRANTS_MAX: Final = 100_000  # beyond it a pop's leases have neither holder nor attempt id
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
    leases: dict[tuple[QueueLeases, int], None] = {}


class LeaseHolder(msgspec.Struct, eq=False):
    """A proxy's client that has leases, which end at `until_ms` unless it is named again."""

    until_ms: int
    grants: dict[int, Grant] = {}


class GroupLeases(msgspec.Struct, eq=False):
    """One group in one topic. `resets` is the count of its offset resets in the last record."""

    queues: dict[int, QueueLeases] = {}
    count: int = 0
    resets: int = 0
    pops: int = 0


class LiteLeases(msgspec.Struct, eq=False):
    """One group's active lite topics in one parent, by name, and the count of their leases."""

    queues: dict[str, QueueLeases] = {}
    count: int = 0


class LeaseWatcher(Protocol):
    """Acts on the changes of a `LeaseTable`. See `PopState` in state.py."""

    def note_dirty(self) -> None:
        """There is something for the next record."""

    def note_sooner(self) -> None:
        """The next deadline may be earlier than it was."""

    def note_ready(self, queue: QueueLeases, /) -> None:
        """A queue has a message for the next pop."""

    def note_ended(self, queue: QueueLeases, count: int, /) -> None:
        """Leases of a queue have ended."""


@final
class LeaseTable:
    """All cursors and leases of one broker. Each method is atomic."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._shift_ms = 0
        self.events = Counter(dict.fromkeys(EVENTS, 0))
        self.groups: dict[str, GroupLeases] = {}  # by `topic@group`
        self._watcher: LeaseWatcher
        self.clear()

    def attach(self, watcher: LeaseWatcher) -> None:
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
        self.lite: dict[tuple[str, str], LiteLeases] = {}  # by parent and group
        self._last_grant = 0
        self.grants: dict[int, Grant] = {}
        self.holders: dict[str, LeaseHolder] = {}
        self.attempts: dict[tuple[str, str, str], Grant] = {}  # by group, holder and attempt id
        self.dirty: dict[QueueLeases, None] = {}
        self.dropped: dict[tuple[str, int], None] = {}  # by key and queue id, until it is logged
        self._timed: dict[QueueLeases, int] = {}  # lower bounds of the queues' deadlines
        self.soonest_ms = READY

    def now_ms(self) -> int:
        return int(self._clock.monotonic() * 1_000) + self._shift_ms

    def set_clock(self, now_ms: int) -> None:
        self._shift_ms += now_ms - self.now_ms()
        self._watcher.note_sooner()

    # -- queues -----------------------------------------------------------------------------------

    def queues(self) -> Iterator[QueueLeases]:
        return (queue for group in self.groups.values() for queue in group.queues.values())

    def find(self, key: str, queue_id: int) -> QueueLeases | None:
        group = self.groups.get(key)
        return None if group is None else group.queues.get(queue_id)

    def open(self, key: str, queue_id: int, cursor: int) -> QueueLeases:
        """Begin a group's state in a queue."""
        queue = QueueLeases(key, queue_id, cursor)
        self.groups.setdefault(key, GroupLeases()).queues[queue_id] = queue
        self.queue_count += 1
        if queue.lite is not None:
            leases = self.lite.setdefault((queue.lite.parent, queue.group), LiteLeases())
            leases.queues[queue.lite.name] = queue
            self.lite_queue_count += 1
        self._mark_dirty(queue)
        return queue

    def drop(self, queue: QueueLeases) -> None:
        """Forget a cursor and its leases, so that the group goes on at its committed offset."""
        group = self.groups[queue.key]
        if self.grants:
            for lease in queue.leases_from(0):
                self._remove_from_grant(queue, lease.offset, lease.grant)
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
        leases = self.lite[part.parent, group]
        del leases.queues[part.name]
        self.lite_queue_count -= 1
        if not leases.queues:
            del self.lite[part.parent, group]

    def count_group_leases(self, queue: QueueLeases) -> int:
        """Count the leases of the queue's group in its topic, or in all names of its parent."""
        if queue.lite is None:
            return self.groups[queue.key].count
        return self.lite[queue.lite.parent, queue.group].count

    def move(self, queue: QueueLeases, cursor: int) -> None:
        queue.cursor = cursor
        self._mark_dirty(queue)

    def skip_to(self, queue: QueueLeases, offset: int) -> int:
        """Treat all messages before `offset` as acknowledged; return how many had a lease."""
        passed = list(takewhile(lambda lease: lease.offset < offset, queue.leases_from(0)))
        for lease in passed:
            self.remove(queue, lease.offset)
        if offset > queue.cursor:
            self.move(queue, offset)
        return len(passed)

    # -- leases -----------------------------------------------------------------------------------

    def lend(self, queue: QueueLeases, offsets: Sequence[int], due_ms: int, grant: int) -> None:
        """Lease messages at or after the cursor. The caller moves the cursor past them."""
        queue.extend(offsets, due_ms, ATTEMPT, grant)
        self._add_to_counts(queue, len(offsets))
        if grant:
            self.grants[grant].leases.update({(queue, offset): None for offset in offsets})
        self._arm(queue, due_ms)

    def put(self, queue: QueueLeases, lease: PopLease) -> None:
        """Add or replace a lease."""
        self._replace(queue, lease)
        self._mark_dirty(queue, lease.offset)

    def release(self, queue: QueueLeases, lease: PopLease) -> None:
        """Make a message ready for the next pop."""
        self.put(queue, PopLease(lease.offset, READY, lease.state | WAITING))

    def remove(self, queue: QueueLeases, offset: int) -> bool:
        """Remove a lease; return whether there was one."""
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

    def acknowledge(self, queue: QueueLeases, offset: int, *, is_ordered: bool) -> bool:
        """End a lease, or note its early ack. Return whether the message had no ack before."""
        if not is_ordered or offset <= queue.lowest:
            was_leased = self.remove(queue, offset)
            self.apply_early_acks(queue)
            return was_leased
        lease = queue.get_unacknowledged(offset)
        if lease is None:
            return False
        queue.lapsed.discard(offset)
        # A repeat would be for the failure of another message, so it costs no attempt.
        self.put(queue, PopLease(offset, READY, (lease.state | UNCOUNTED) & ~WAITING))
        return True

    def apply_early_acks(self, queue: QueueLeases) -> None:
        """Remove the leases with an early ack that no unacknowledged message precedes any more."""
        while queue.begins_with_early_ack:
            self.remove(queue, queue.lowest)

    def void_early_acks(self, queue: QueueLeases) -> None:
        """Cancel the queue's early acks, so that those messages follow a redelivered one."""
        acknowledged = (lease for lease in queue.leases_from(0) if lease.has_early_ack)
        for lease in list(islice(acknowledged, queue.early_acks)):
            self.release(queue, lease)

    def expire(self) -> int:
        """Make some leases ready whose time has passed, and count them. That needs no record."""
        now_ms = self.now_ms()
        room = EXPIRED_A_STEP
        due = (queue for queue, due_ms in self._timed.items() if due_ms <= now_ms)
        for queue in list(islice(due, EXPIRED_A_STEP)):
            for lease in queue.take_expired(now_ms, room):
                if not lease.state & WAITING:
                    queue.lapsed.add(lease.offset)
                    if self.is_logged:
                        self.events["expired"] += 1
                self._replace(queue, PopLease(lease.offset, READY, lease.state | WAITING))
                room -= 1
            if (soonest_ms := queue.soonest_ms) == READY:
                del self._timed[queue]
            else:
                self._timed[queue] = soonest_ms
        self.soonest_ms = min(self._timed.values(), default=READY)
        return EXPIRED_A_STEP - room

    def _replace(self, queue: QueueLeases, lease: PopLease) -> None:
        old_grant = queue.put(lease)
        if lease.grant:
            self.grants[lease.grant].leases[queue, lease.offset] = None
        if old_grant is None:
            self._add_to_counts(queue, 1)
        elif old_grant != lease.grant:
            self._remove_from_grant(queue, lease.offset, old_grant)
        if lease.due_ms == READY:
            self._watcher.note_ready(queue)
        else:
            self._arm(queue, lease.due_ms)

    def _add_to_counts(self, queue: QueueLeases, step: int) -> None:
        self.count += step
        self.groups[queue.key].count += step
        if queue.lite is not None:
            self.lite[queue.lite.parent, queue.group].count += step

    def _arm(self, queue: QueueLeases, due_ms: int) -> None:
        if due_ms < self._timed.get(queue, READY):
            self._timed[queue] = due_ms
            if due_ms < self.soonest_ms:
                self.soonest_ms = due_ms
                self._watcher.note_sooner()

    def _mark_dirty(self, queue: QueueLeases, offset: int = READY) -> None:
        """Note that the next record must have the queue, and the lease at `offset` if given."""
        if not self.is_logged:
            return
        if offset < queue.logged_cursor:
            queue.changed.add(offset)
        if not self.dirty:
            self._watcher.note_dirty()
        self.dirty[queue] = None

    # -- grants -----------------------------------------------------------------------------------

    def new_grant(self, group: str, holder: str, attempt_id: str, session: int) -> int:
        """Return the number for the leases of one pop; the caller must make at least one."""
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
            holder = self.holders.setdefault(grant.holder, LeaseHolder(self.now_ms() + NAMED_MS))
            holder.grants[grant.number] = grant

    def _remove_from_grant(self, queue: QueueLeases, offset: int, number: int) -> None:
        if number == NO_GRANT:
            return
        grant = self.grants[number]
        del grant.leases[queue, offset]
        if grant.leases:
            return
        del self.grants[grant.number]
        key = (grant.group, grant.holder, grant.attempt_id)
        if self.attempts.get(key) is grant:
            del self.attempts[key]
        if grant.holder:
            del self.holders[grant.holder].grants[grant.number]
            if not self.holders[grant.holder].grants:
                del self.holders[grant.holder]


def leases_of(grant: Grant) -> list[tuple[QueueLeases, PopLease]]:
    """The leases of a grant, by queue and offset."""
    leases = sorted(grant.leases, key=lambda one: (one[0].key, one[0].queue_id, one[1]))
    return [(queue, lease) for queue, offset in leases if (lease := queue.get(offset))]
