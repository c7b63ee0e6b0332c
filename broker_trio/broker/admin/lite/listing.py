"""Responds to LIST_LITE_TOPICS (ours) with one page of a parent's lite topics.

The command `topic lite` and the console show these pages. If the request names a group, each row
also has that group's offset, subscribers and first reservation.
"""

import heapq
from typing import Any, final

import msgspec

from broker_trio.broker.admin.lite.lookup import LiteLookup, invalid
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.lite.subscriptions import LiteSubscriptions
from broker_trio.broker.pop.reservations import (
    READY,
    UNCOUNTED,
    WAITING,
    QueueReservations,
    Reservation,
)
from broker_trio.model.codes import RequestCode
from broker_trio.model.lite import LITE_NAME_LENGTH_MAX, is_wildcard_group, lite_expiration_minutes
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.store.lite.state import LiteTopic
from broker_trio.wire.access.rights import GET, named, on_group
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.lite.listing import (
    ROWS_MAX,
    SUBSCRIBERS_NAMED_MAX,
    ListLiteTopicsRequestHeader,
    LiteProgress,
    LiteTopicList,
    LiteTopicRow,
)
from broker_trio.wire.pop.bodies import ListedLease


@final
class LiteListing:
    """Lists lite topics with their backlog, and with one group's progress."""

    def __init__(
        self, lookup: LiteLookup, subscriptions: LiteSubscriptions, config: BrokerConfig
    ) -> None:
        self._lookup = lookup
        self._subscriptions = subscriptions
        self._broker_name = config.broker_name
        self._expiration_minutes_min = config.topics.lite_expiration_minutes_min

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(RequestCode.LIST_LITE_TOPICS, ListLiteTopicsRequestHeader, self.list_page,
                  named(GET, "topic", "group?"), "reads",
                  note="ours: a page of a parent's lite topics, for `topic lite`"),
        )  # fmt: skip

    def list_page(self, request: Request, header: ListLiteTopicsRequestHeader) -> Later:
        """LIST_LITE_TOPICS (26410, ours): one page, by name, backlog, age or reservation."""
        lookup = self._lookup
        parent = lookup.require_parent(header.topic)
        if not 0 <= header.count <= ROWS_MAX:
            raise invalid(f"a page has 0 to {ROWS_MAX} lite topics, not {header.count}")
        started_only = header.started_only
        if header.group:
            config, _ = lookup.require_group(header.group, header.topic)
            # `started_only` omits the lite topics in which the group has no offset. A wildcard
            # group consumes those too, so none is omitted for it.
            started_only = started_only and not is_wildcard_group(config)
        elif header.order != "name" or header.unread_only or started_only:
            raise invalid("a list by backlog, age or lease needs a group")
        # Name only the groups that the sender may see. `caller` is None without accounts.
        groups = [
            group
            for group in lookup.groups_by_parent().get(header.topic, ())
            if request.caller is None or request.caller.may(on_group(GET, group))
        ]
        minutes = lite_expiration_minutes(parent)
        if minutes > 0:  # -1 means that the lite topics never expire.
            minutes = max(minutes, self._expiration_minutes_min)

        async def later() -> Response:
            topics = await self._select(header, started_only=started_only)
            rows = [await self._read_row(header, topic, groups) for topic in topics]
            if header.order in {"backlog", "age"}:
                rows = [row for row in rows if row.backlog]
            clients = self._subscriptions.clients_of(header.group or "")
            page = LiteTopicList(
                count=await lookup.count(header.topic),
                expiration_minutes=minutes,
                groups=groups,
                subscriptions=sum(len(client.names) for client in clients),
                rows=rows,
                unclaimed=lookup.count_unclaimed(header.topic),
            )
            return Response(body=encode_body(page, request.command.serialize))

        return later

    async def _select(
        self, header: ListLiteTopicsRequestHeader, *, started_only: bool
    ) -> list[LiteTopic]:
        """Return the lite topics of the page: the one that `header.name` names, or else by order.

        "name" goes on alphabetically behind `header.after`. "lease" has only those in which the
        group has a reservation, sorted by `_rank`. "backlog" and "age" have those with the group's
        largest and oldest backlogs.
        """
        reader = self._lookup.reader
        group = header.group or ""
        if not header.count or len(header.contains) > LITE_NAME_LENGTH_MAX:
            return []
        if header.name:
            return await self._find_all(header.topic, [header.name])
        if header.order == "name":
            return await reader.names_after(
                header.topic,
                header.after,
                header.count,
                group=header.group,
                with_cursor=started_only,
                unread_only=header.unread_only,
                contains=header.contains,
            )
        if header.order == "lease":
            queues = self._lookup.in_work(header.topic, group)
            reserved = (name for name, queue in queues.items() if queue.count)
            names = heapq.nsmallest(header.count, reserved, lambda name: self._rank(queues[name]))
            return await self._find_all(header.topic, names)
        worst = await self._lookup.find_worst(
            header.topic, group, header.count, started_only=started_only
        )
        return worst.largest if header.order == "backlog" else worst.oldest

    async def _find_all(self, parent: str, names: list[str]) -> list[LiteTopic]:
        found = [await self._lookup.find(parent, name) for name in names]
        return [topic for topic in found if topic is not None]

    def _rank(self, queue: QueueReservations) -> tuple[bool, int]:
        """Return a sort key: reservations that wait for a retry, then those longest in flight."""
        reservation = next(queue.reservations_from(0))
        return not reservation.state & WAITING, -(self._measure_held_ms(reservation) or 0)

    def _measure_held_ms(self, reservation: Reservation) -> int | None:
        """Return how long ago a reservation was granted, or None if that is unknown.

        The time comes from the reservation's grant (broker/pop/). Only a pop with a holder or an
        attempt id has a grant, and one from an earlier master has no time.
        """
        table = self._lookup.reservations
        granted_ms = table.grants[reservation.grant].granted_ms if reservation.grant else 0
        return max(table.now_ms() - granted_ms, 0) if granted_ms else None

    async def _read_row(
        self, header: ListLiteTopicsRequestHeader, topic: LiteTopic, groups: list[str]
    ) -> LiteTopicRow:
        lookup = self._lookup
        parent = header.topic
        started = [one for one in groups if lookup.offset_of(parent, topic, one) is not None]
        counted = [header.group] if header.group else started
        backlogs = [lookup.backlog_of(parent, topic, group) for group in counted]
        row = LiteTopicRow(
            name=topic.name,
            first_offset=topic.first,
            next_offset=topic.end,
            last_send_ms=topic.last_send_ms,
            backlog=max(backlogs, default=topic.end - topic.first),
            broker=self._broker_name,
        )
        if not header.group:
            return row
        progress = self._describe_progress(parent, topic, header.group)
        unread_ms = await lookup.read_unread_ms(parent, topic, header.group)
        progress = msgspec.structs.replace(progress, oldest_unread_ms=max(unread_ms, 0))
        return msgspec.structs.replace(row, progress=progress)

    def _describe_progress(self, parent: str, topic: LiteTopic, group: str) -> LiteProgress:
        every = self._subscriptions.subscribers(parent, topic.name)
        clients = [client.client_id for client in every if client.group == group]
        progress = LiteProgress(
            offset=self._lookup.offset_of(parent, topic, group),
            skipped_to=self._lookup.find_skipped_to(parent, topic, group),
            subscriber_count=len(clients),
            subscribers=clients[:SUBSCRIBERS_NAMED_MAX],
        )
        queue = self._lookup.in_work(parent, group).get(topic.name)
        reservation = None if queue is None else next(queue.reservations_from(0), None)
        if reservation is None or reservation.due_ms == READY:
            # The next pop takes it, as if it had no reservation.
            return progress
        table = self._lookup.reservations
        listed = ListedLease(
            reservation.offset,
            reservation.attempt,
            is_waiting=bool(reservation.state & WAITING),
            due_in_ms=max(reservation.due_ms - table.now_ms(), 0),
            holder=table.grants[reservation.grant].holder if reservation.grant else "",
        )
        return msgspec.structs.replace(
            progress,
            lease=listed,
            is_suspended=listed.is_waiting and bool(reservation.state & UNCOUNTED),
            held_ms=self._measure_held_ms(reservation),
        )
