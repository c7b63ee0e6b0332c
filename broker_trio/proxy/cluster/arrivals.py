"""Lets ReceiveMessage calls wait until a master may have a message for them.

proxy/calls/receive.py calls `MessageArrivals.wait` after its pops have found nothing. The wait is a
NOTIFICATION: a long poll that says whether there is a message, and unlike a pop reserves none. So
one receive can wait at several masters, and can be given up at any time without hiding a message
from other consumers.

All receives that look for the same messages share one request, which wakes them one by one.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, final

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.proxy.cluster.masters import BrokerMasters, MasterAway
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.tasks import TaskPool
from broker_trio.wire.pop.headers import FROM_LAST, NotificationRequestHeader

POLL_S: Final = 5.0  # short, so that a silent master is noticed
RESPONSE_S: Final = 3.0
POP_FIRST_S: Final = 0.002  # lets the woken receive pop before the master is asked again
EARLY_PAUSE_S: Final = 0.1


class PopTarget(NamedTuple):
    """Where a receive looks. Its filter is left to the pop."""

    group: str
    topic: str
    queue_id: int
    is_ordered: bool
    lite_client_id: str | None = None  # a lite consumer waits only for its own lite topics
    knows_lite_set: bool = False  # whether the proxy can repeat that set to a master that lacks it


class WatchedSource(NamedTuple):
    """The receives that share one notification request."""

    broker_name: str
    target: PopTarget


@final
class WaitingReceive:
    """A receive that waits for a message. `brokers` are those whose masters have woken it."""

    def __init__(self, until: float) -> None:
        self.until = until
        self.woken = trio.Event()
        self.brokers: list[str] = []


@final
class MessageArrivals:
    """The waiting receives of one worker."""

    def __init__(self, masters: BrokerMasters, tasks: TaskPool) -> None:
        self.is_stopping = False
        self._masters = masters
        self._tasks = tasks
        self._waiting: dict[WatchedSource, dict[WaitingReceive, None]] = {}
        self._scopes: set[trio.CancelScope] = set()

    async def wait(
        self, call: GrpcCall, brokers: Sequence[str], target: PopTarget, until: float
    ) -> list[str]:
        """Wait for a message, and return the brokers to pop at.

        The list is empty at `until`, when the proxy stops, or when the call is lost.
        """
        waiting = WaitingReceive(until)
        sources = [WatchedSource(name, target) for name in brokers]
        for source in sources:
            if source not in self._waiting:
                self._waiting[source] = {}
                self._tasks.run(self._watch, source)
            self._waiting[source][waiting] = None
        call.on_lost = waiting.woken.set
        with trio.move_on_at(until):
            await waiting.woken.wait()
        call.on_lost = None
        for source in sources:
            self._waiting.get(source, {}).pop(waiting, None)
        return waiting.brokers

    def stop(self) -> None:
        """End all waits."""
        self.is_stopping = True
        for receives in self._waiting.values():
            for waiting in receives:
                waiting.woken.set()
        for scope in self._scopes:
            scope.cancel()

    async def _watch(self, source: WatchedSource) -> None:
        """Wake the oldest receive each time that the master has a message, until none waits."""
        receives = self._waiting[source]
        with trio.CancelScope() as scope:
            self._scopes.add(scope)
            while receives and not self.is_stopping:
                newest = next(reversed(receives))
                poll_s = min(max(newest.until - trio.current_time(), 0), POLL_S)
                has_message = await self._poll_master(source.broker_name, source.target, poll_s)
                if has_message and receives:
                    waiting = next(iter(receives))
                    del receives[waiting]
                    waiting.brokers.append(source.broker_name)
                    waiting.woken.set()
                    await trio.sleep(POP_FIRST_S)
        self._scopes.remove(scope)
        del self._waiting[source]

    async def _poll_master(self, broker_name: str, target: PopTarget, poll_s: float) -> bool:
        """Wait at a master for up to `poll_s`, and return whether a receive should pop there.

        That is so if the master has a message. It is also so if the master refuses this request,
        because the pop then gets the refusal, and can handle it or report it to the client.
        """
        header = NotificationRequestHeader(
            consumer_group=target.group,
            topic=target.topic,
            queue_id=target.queue_id,
            poll_time=int(poll_s * 1_000) + 1,
            born_time=0,
            order=target.is_ordered,
            init_mode=FROM_LAST,
            is_lite_consumer=None if target.lite_client_id is None else True,
            client_id=target.lite_client_id,
            needs_subscription=target.knows_lite_set or None,
        )
        began = trio.current_time()
        try:
            response = await self._masters.attempt(
                broker_name, RequestCode.NOTIFICATION, header, began + poll_s + RESPONSE_S
            )
        except MasterAway:
            await self._masters.pause()
            return False
        if not response.code and str(response.ext.get("hasMsg")).lower() == "true":
            return True
        # The master has refused, or responded at once instead of holding the request. Pause, so
        # that the caller's loop does not flood it.
        if response.code or trio.current_time() - began < min(poll_s, EARLY_PAUSE_S):
            await trio.sleep(EARLY_PAUSE_S)
        return bool(response.code)
