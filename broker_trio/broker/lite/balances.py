"""Counts a group's messages in lite topics by state, such as waiting or done. No I/O.

The result is the group's balance in the parent topic, from which its lag is computed. A name's
offsets run like this:

    origin ── deleted by retention ── first ── consumed ── cursor ── waiting ── end

The store's index keeps running totals over all names. For the parent, `stored` sums end - origin,
`live` sums end - first, and `expired` counts the live messages of names that expired. For a group,
`passed` sums cursor - origin, and `passed_live` the part of that from `first` on.

The totals are based on the cursors saved in the index. A name in work has a newer cursor in the
reservation table, which tracks popped messages in memory, so only those names are visited to
correct the totals.

A group consumes the names in which it has a cursor, and the messages of all others count as
filtered out. A wildcard group is owed every name of its parent topic, even one in which it has no
cursor yet.
"""

from collections import Counter
from typing import Final, final

import trio

from broker_trio.broker.lite.skips import count_by_cause
from broker_trio.broker.pop.reservations import QueueReservations, lite_part_of
from broker_trio.broker.pop.state import PopState
from broker_trio.store.lite.state import GroupTotals, ParentTotals
from broker_trio.wire.balance import STATES, Balance

CORRECTED_STATES: Final = frozenset({"waiting", "filtered", "done"})


@final
class LiteBalances:
    """Computes balances in one task step, without the copies of failed messages."""

    def __init__(self, state: PopState) -> None:
        self._store = state.store
        self._index = state.store.lite
        self._table = state.table

    def count(self, group: str, parent: str, *, is_owed: bool) -> Balance:
        """Return a group's balance: the index's totals, corrected for each name in work.

        Messages of the parent that the index never saw count as `unknown`. While the index is
        behind the log, every figure is an estimate.
        """
        totals = self._index.totals(parent) or ParentTotals(id=0)
        own = totals.of_group(group)  # None if the index has no cursor of this group
        balance = Balance(topic=parent, stored=totals.stored)
        skipped = _add_totals(balance, totals, own or GroupTotals(group), is_owed=is_owed)
        # What a cursor has passed without skipping it was acknowledged. That is certain, because
        # cursors and acks are in the commit log.
        acknowledged = 0 if own is None else own.passed - sum(count_by_cause(own.skipped).values())
        reservations = self._table.lite.get((parent, group))
        for queue in reservations.queues.values() if reservations is not None else ():
            balance.in_flight += queue.count - queue.waiting
            balance.retry_leases += queue.waiting
            try:
                passed = self._correct(balance, skipped, queue, is_owed=is_owed)
                acknowledged += passed - queue.count
            except trio.WouldBlock:
                # The name's entry is not in the index's cache, so only its reservations can be
                # deducted.
                balance.waiting = max(balance.waiting - queue.count, 0)
                balance.estimated |= CORRECTED_STATES
        balance.acknowledged = max(acknowledged, 0)
        if is_owed:
            _excuse_before_start(skipped, totals, own)
        balance.skipped = dict(+skipped)
        balance.unknown = max(self._count_stored(parent) - totals.stored, 0)
        balance.stored += balance.unknown
        if balance.unknown and self._may_have_missed(parent, totals):
            balance.estimated |= {"unknown"}
        if not self._index.is_current:
            balance.estimated = frozenset(STATES)
        return balance

    def _may_have_missed(self, parent: str, totals: ParentTotals) -> bool:
        """Whether all that the index lacks may have expired before it was built."""
        queues = self._store.queues.queues_of(parent)
        readable = sum(queue.max_offset - queue.min_offset for queue in queues)
        has_deleted = any(queue.min_offset for queue in queues)
        is_all_indexed = readable <= totals.live + totals.expired
        return self._index.has_missed_records and has_deleted and is_all_indexed

    def _count_stored(self, parent: str) -> int:
        """Count by the parent's queues, which may be older than the index and its totals."""
        queues = self._store.queues
        is_recreated = parent in queues.deletions.topics
        return sum(
            queue.max_offset - (queue.min_offset if is_recreated else 0)
            for queue in queues.queues_of(parent)
        )

    def _correct(
        self, balance: Balance, skipped: Counter[str], queue: QueueReservations, *, is_owed: bool
    ) -> int:
        """Replace a name's share of the totals by that of its queue. Raises `trio.WouldBlock`.

        Return how many more messages the queue has delivered than the totals know.
        """
        part = lite_part_of(queue)
        topic = self._index.find_nowait(part.parent, part.name)
        if topic is None:  # The name has expired or was deleted, and has no share.
            return 0
        indexed = topic.cursor_of(queue.group)
        delivered = min(max(queue.cursor, topic.origin), topic.end) - max(
            indexed or 0, topic.origin
        )
        # Take the name's share out. Without a saved cursor, the totals count all its messages as
        # filtered out, unless it is owed. Otherwise the unread ones count as waiting or deleted.
        if indexed is None and not is_owed:
            balance.filtered -= topic.end - topic.origin
        else:
            indexed = max(indexed or 0, topic.origin)
            balance.waiting -= topic.end - max(indexed, topic.first)
            if indexed < topic.first:
                skipped["retention"] -= topic.first - indexed
        # Put it back in by the cursor in memory, with the skips that the index does not have yet.
        balance.waiting += max(topic.end - max(queue.cursor, topic.first), 0)
        if queue.cursor < topic.first:
            skipped["retention"] += topic.first - max(queue.cursor, topic.origin)
        if part.skipped:
            newly_skipped = Counter(count_by_cause(part.skipped))
            newly_skipped.subtract(count_by_cause(topic.skipped_of(queue.group)))
            skipped.update(newly_skipped)
            delivered -= newly_skipped.total()
        return delivered


def _add_totals(
    balance: Balance, totals: ParentTotals, own: GroupTotals, *, is_owed: bool
) -> Counter[str]:
    """Set what waits and what is filtered out, and return the skips by cause."""
    if is_owed:
        balance.waiting = totals.live - own.passed_live
        expired = totals.expired - own.expired_passed
    else:
        balance.waiting = own.waiting
        balance.filtered = totals.stored - own.stored
        expired = own.expired_unread
    skipped = Counter(count_by_cause(own.skipped))
    skipped["expired"] += expired
    unread = totals.stored - balance.filtered - own.passed
    skipped["retention"] += unread - balance.waiting - expired
    return skipped


def _excuse_before_start(
    skipped: Counter[str], totals: ParentTotals, own: GroupTotals | None
) -> None:
    """Count what was deleted before a wildcard group's first cursor as "started_later"."""
    if own is None:
        before = {
            "retention": totals.stored - totals.live - totals.expired,
            "expired": totals.expired,
        }
    else:
        before = {"retention": own.deleted_before, "expired": own.expired_before}
    for cause, count in before.items():
        excused = min(count, skipped[cause])
        skipped[cause] -= excused
        skipped["started_later"] += excused
