"""Keeps the lists of the lite topics that a client can pop now, so that no pop has to search.

popping.py takes names from the lists with `find_next`. Events fill the lists in this way:

    a message arrives, a reservation ends or is due, a client subscribes, a cursor is reset
        ─▶ offer: does the name have a message for the group, and no running reservation?
        ─▶ the list of each subscriber ─▶ its waiting pops are woken

A *running reservation* is a popped message that still waits for its ack, and so blocks its name.

A pop applies the same test again, and drops the names that fail it. A name that is not in memory is
listed untested. A wildcard group has one list for all its clients. That list has a limited length,
and a search of the index refills it: once when the group gets its first member, and again if the
list has overflowed.

A list has two parts: `repeats`, the names with a redelivery that is due, go before `fresh`. A
group's `retry_parent` is the topic with the lite topics of dead letters that were sent back to it.
"""

from collections import OrderedDict
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final, final

import trio

from broker_trio.broker.alarm import Alarm
from broker_trio.broker.lite.cursors import LiteCursors
from broker_trio.broker.lite.subscriptions import LiteGroup, LiteName, LiteSubscriptions, ReadyNames
from broker_trio.broker.pop.reservations import QueueReservations, lite_part_of
from broker_trio.broker.pop.state import PopState
from broker_trio.broker.pop.waiting import Unfinished

OFFERED_MAX: Final = 20_000  # of a wildcard group; a search may add as many, and so never starves
SEARCHED_A_STEP: Final = 1_000
SEARCH_AGAIN_S: Final = 0.05  # while a list is full, or cursors are being deleted
LOADED_AT_ONCE: Final = 256
STALE_A_STEP: Final = 1_000


@dataclass(slots=True)
class NameSearch:
    """A walk through a parent's names. It is repeated if it may have passed a name too early."""

    after: str = ""
    is_repeated: bool = False


@final
class ReadyLists:
    """Fills and reads the lists of all lite groups, on the master."""

    def __init__(
        self, state: PopState, subscriptions: LiteSubscriptions, cursors: LiteCursors
    ) -> None:
        self._state = state
        self._table = state.table
        self._index = state.store.lite
        self._subscriptions = subscriptions
        self._cursors = cursors
        self._searches: dict[tuple[LiteGroup, str], NameSearch] = {}  # by group and parent
        self.search_alarm = Alarm()
        self.was_limited = False  # whether a limit has kept a pop from a listed name

    # -- filling ----------------------------------------------------------------------------------

    def offer_message(self, parent: str, name: str) -> None:
        for group in self._subscriptions.by_parent.get(parent, ()):
            self.offer(group, LiteName(parent, name))

    def offer_queue(self, queue: QueueReservations) -> None:
        part = lite_part_of(queue)
        group = self._subscriptions.groups.get(queue.group)
        if group is not None and part.parent in {group.binding.parent, group.retry_parent}:
            self.offer(group, LiteName(part.parent, part.name))

    def offer(self, group: LiteGroup, name: LiteName) -> None:
        """List a name for the group's subscribers, if a pop may find a message there."""
        if group.shared_ready is not None:  # Only a wildcard group has a shared list.
            lists = [group.shared_ready]
        else:
            lists = [client.ready for client in group.subscribers.get(name.name, ())]
        if not lists or not self._table.is_logged:  # Nobody subscribes, or this is not the master.
            return
        # `queue` has the name's cursor and reservations, and is None unless the group is consuming
        # it.
        queue = self._cursors.find(name.parent, name.name, group.name)
        try:
            if not self._has_message(group, name, queue):
                return
            if queue is None and group.shared_ready is None:
                self._start_counting(group, name)
        except trio.WouldBlock:
            pass  # The name is not in the index's cache. List it untested; the pop tests it.
        for ready in lists:
            if queue is not None and queue.ready:  # A redelivery is due.
                ready.repeats[name] = None
            elif ready is not group.shared_ready or len(ready.fresh) < OFFERED_MAX:
                ready.fresh[name] = None
            elif name not in ready.fresh:  # The shared list is full; a search adds it later.
                self._search_soon(group, name.parent)
            self._state.waiting.wake(group.name, ready.line)

    def _has_message(
        self, group: LiteGroup, name: LiteName, queue: QueueReservations | None
    ) -> bool:
        """Return whether a pop could take a message from this name. Raises `trio.WouldBlock`."""
        if queue is not None and queue.has_running_reservation:
            return False
        topic = self._index.find_nowait(name.parent, name.name)
        if topic is None:
            return False
        if queue is not None:
            return queue.ready > 0 or queue.cursor < topic.end
        return topic.unread_by(group.name) > 0

    def _start_counting(self, group: LiteGroup, name: LiteName) -> None:
        """Give the group a cursor in the name, so that it counts as lag even if nobody pops."""
        topic = self._index.find_nowait(name.parent, name.name)
        if topic is None or topic.cursor_of(group.name) is not None:
            return
        if self._cursors.may_open(name.parent, group.name):
            self._cursors.open(name.parent, topic, group.name, is_owed=group.is_owed(name.parent))

    def poll_again(self, group: LiteGroup, client_id: str | None = None) -> None:
        """List all names of a group or of one client, as if nothing was known about them."""
        for parent in (group.binding.parent, group.retry_parent):
            reservations = self._table.lite.get((parent, group.name))
            for queue in list(reservations.queues.values()) if reservations is not None else ():
                self.offer_queue(queue)
            if group.shared_ready is not None:
                self._search_soon(group, parent)
                continue
            for client in group.clients.values():
                if client_id in {None, client.client_id}:
                    client.ready.fresh.update({LiteName(parent, one): None for one in client.names})
                    self._state.waiting.wake(group.name, client.ready.line)

    # -- reading ----------------------------------------------------------------------------------

    def find_next(self, group: LiteGroup, ready: ReadyNames) -> LiteName | None:
        """Return the first name with a message to pop, without removing it. Raises `Unfinished`."""
        name = self._find_first(group, ready.repeats)
        if name is not None:
            return name
        name = self._find_first(group, ready.fresh)
        if name is None or self._has_room(group, name):
            return name
        self.was_limited = True
        return None

    def _find_first(self, group: LiteGroup, names: OrderedDict[LiteName, None]) -> LiteName | None:
        for _ in range(STALE_A_STEP):
            name = next(iter(names), None)
            if name is None:
                return None
            queue = self._cursors.find(name.parent, name.name, group.name)
            try:
                if self._has_message(group, name, queue):
                    return name
            except trio.WouldBlock:
                head = islice(names, LOADED_AT_ONCE)
                wanted = [one.name for one in head if one.parent == name.parent]
                raise Unfinished(partial(self._index.load, name.parent, wanted)) from None
            del names[name]
        raise Unfinished(trio.lowlevel.checkpoint)

    def _has_room(self, group: LiteGroup, name: LiteName) -> bool:
        """Return whether the limits allow a pop from this name.

        A redelivery that is due (`queue.ready`) is always allowed, since it has its reservation
        already. A new message needs room for a reservation in the group and in the broker. If the
        group is not consuming the name yet (no `queue`), it also needs room for one more name in
        memory.
        """
        queue = self._cursors.find(name.parent, name.name, group.name)
        if queue is not None and queue.ready:
            return True
        limits = self._state.limits
        reservations = self._table.lite.get((name.parent, group.name))
        if reservations is not None and reservations.count >= limits.group_leases_max:
            return False
        if self._table.count >= limits.leases_max:
            return False
        return queue is not None or self._cursors.may_open(name.parent, group.name)

    # -- searching, for wildcard groups -----------------------------------------------------------

    @property
    def is_searching(self) -> bool:
        return bool(self._searches)

    def _search_soon(self, group: LiteGroup, parent: str) -> None:
        if (group, parent) in self._searches:
            self._searches[group, parent].is_repeated = True
        else:
            self._searches[group, parent] = NameSearch()
            self.search_alarm.within(0)

    async def search_some(self) -> None:
        """Take each search one step further. Raises `Refused` and `OSError`."""
        for (group, parent), search in list(self._searches.items()):
            ready = group.shared_ready
            if ready is None or self._subscriptions.groups.get(group.name) is not group:
                del self._searches[group, parent]
            elif len(ready.fresh) >= 2 * OFFERED_MAX or self._cursors.is_forgetting:
                self.search_alarm.within(SEARCH_AGAIN_S)
            else:
                await self._search_slice(group, parent, search, ready)
                self.search_alarm.within(0)

    async def _search_slice(
        self, group: LiteGroup, parent: str, search: NameSearch, ready: ReadyNames
    ) -> None:
        topics = await self._state.store.lite_reader.names_after(
            parent, search.after, SEARCHED_A_STEP, group=group.name, unread_only=True
        )
        for topic in topics:
            ready.fresh[LiteName(parent, topic.name)] = None
        if topics:
            self._state.waiting.wake(group.name, ready.line)
        if len(topics) == SEARCHED_A_STEP:
            search.after = topics[-1].name
        elif search.is_repeated:
            self._searches[group, parent] = NameSearch()
        else:
            del self._searches[group, parent]
