"""Tells the members of a consumer group to rebalance.

When members or subscriptions change, NOTIFY_CONSUMER_IDS_CHANGED (40) makes all members rebalance
now instead of within 20 s. After 16 changes in a second a group is notified once a second, or a
thousand members that start together would cause half a million notifications. A group of more than
64 members is always notified once a second, and 64 members at a time, so that other tasks can run.
"""

from collections.abc import Iterable, Mapping
from typing import Final, final

from broker_trio.broker.consume.members import OnlineGroup
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.dispatch import Session
from broker_trio.runtime.seams import Clock
from broker_trio.runtime.slices import Slices, at_once, for_each
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.headers.client import (
    NotifyConsumerIdsChangedRequestHeader,
)

NOTIFICATIONS_AT_ONCE_MAX: Final = 16  # of one group in an interval; more are postponed
NOTIFY_INTERVAL_S: Final = 1.0
NOTIFICATIONS_A_SLICE: Final = 64  # members


@final
class RebalanceNotifier:
    """Notifies groups, and postpones the notifications of large or quickly changing ones."""

    def __init__(self, groups: Mapping[str, OnlineGroup], clock: Clock) -> None:
        self._groups = groups
        self._clock = clock
        self._postponed: dict[str, None] = {}  # names of groups, in order

    def notify(self, group: OnlineGroup) -> None:
        """Notify every member of a change, now or within `NOTIFY_INTERVAL_S`."""
        if group.is_broadcasting:
            return
        now = self._clock.monotonic()
        if now - group.notified_since >= NOTIFY_INTERVAL_S:
            group.notifications = 0
            group.notified_since = now
        group.notifications += 1
        if (
            group.notifications <= NOTIFICATIONS_AT_ONCE_MAX
            and len(group.channels) <= NOTIFICATIONS_A_SLICE
        ):
            at_once(_notify_members(group))
        else:
            self._postponed[group.name] = None

    def send_postponed(self) -> Slices[None]:
        """Send the postponed notifications. Call this every `NOTIFY_INTERVAL_S`."""
        postponed = self._postponed
        self._postponed = {}
        for name in postponed:
            group = self._groups.get(name)
            if group is not None:
                yield from _notify_members(group)
                yield


def _notify_members(group: OnlineGroup) -> Slices[None]:
    """Notify each connection once. A client whose send queue is full rebalances within 20 s."""
    direct = (one.session for one in group.channels.values() if one.proxied_from is None)
    sessions = {session.id: session for session in direct}
    return notify_connections(sessions.values(), group.name)


def notify_connections(sessions: Iterable[Session], group: str) -> Slices[None]:
    ext = to_ext(NotifyConsumerIdsChangedRequestHeader(consumer_group=group))

    def notify(session: Session) -> None:
        session.send_oneway(Command(RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, ext=ext))

    return for_each(sessions, notify, NOTIFICATIONS_A_SLICE)
