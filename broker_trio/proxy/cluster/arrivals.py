"""Lets receives wait until a master may have a message for them.

Receives wait by NOTIFICATION and never inside a pop. So one can wait at several masters, and can be
given up at any time without leasing messages to nobody. All receives that look for the same
messages share one request, which wakes them one by one.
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


@final
class WaitingReceive:
    """`brokers` are those whose masters have woken it."""

    def __init__(self, until: float) -> None:
        self.until, self.woken = until, trio.Event()
        self.brokers: list[str] = []


@final
class MessageArrivals:
    """The waiting receives of one worker."""

    def __init__(self, masters: BrokerMasters, tasks: TaskPool) -> None:
        self.is_stopping = False
        self._masters, self._tasks = masters, tasks
        self._waiting: dict[tuple[str, PopTarget], dict[WaitingReceive, None]] = {}
        self._scopes: set[trio.CancelScope] = set()

    async def wait(
        self, call: GrpcCall, brokers: Sequence[str], target: PopTarget, until: float
    ) -> list[str]:
        """The broker to pop at; none at `until`, at a stop, or when the call is lost."""
        waiting, keys = WaitingReceive(until), [(name, target) for name in brokers]
        for key in keys:
            if key not in self._waiting:
                self._waiting[key] = {}
                self._tasks.run(self._watch, *key)
            self._waiting[key][waiting] = None
        call.on_lost = waiting.woken.set
        with trio.move_on_at(until):
            await waiting.woken.wait()
        call.on_lost = None
        for key in keys:
            self._waiting.get(key, {}).pop(waiting, None)
        return waiting.brokers

    def stop(self) -> None:
        """End all waits."""
        self.is_stopping = True
        for receives in self._waiting.values():
            for waiting in receives:
                waiting.woken.set()
        for scope in self._scopes:
            scope.cancel()

    async def _watch(self, broker_name: str, target: PopTarget) -> None:
        receives = self._waiting[broker_name, target]
        with trio.CancelScope() as scope:
            self._scopes.add(scope)
            while receives and not self.is_stopping:
                poll_s = min(max(next(reversed(receives)).until - trio.current_time(), 0), POLL_S)
                if await self._has_message(broker_name, target, poll_s) and receives:
                    waiting = next(iter(receives))
                    del receives[waiting]
                    waiting.brokers.append(broker_name)
                    waiting.woken.set()
                    await trio.sleep(POP_FIRST_S)
        self._scopes.remove(scope)
        del self._waiting[broker_name, target]

    async def _has_message(self, broker_name: str, target: PopTarget, poll_s: float) -> bool:
        """True for a refusal as well: the pop then gets it, and passes it on."""
        header = NotificationRequestHeader(
            consumer_group=target.group,
            topic=target.topic,
            queue_id=target.queue_id,
            poll_time=int(poll_s * 1_000) + 1,
            born_time=0,
            order=target.is_ordered,
            init_mode=FROM_LAST,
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
        if response.code or trio.current_time() - began < min(poll_s, EARLY_PAUSE_S):
            await trio.sleep(EARLY_PAUSE_S)  # a master that cannot hold it must not be flooded
        return bool(response.code)
