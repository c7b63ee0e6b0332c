"""Finds the queues that an Apache master has deleted, so that its slave here drops them too.

Apache's broker writes nothing into the commit log when it deletes a topic. A slave that only copied
the log would keep the old messages, and serve them if the topic were created again. So tables.py
calls `DeletedQueues.sweep` in each round of copying the master's tables, about once a second.

    its topics change ─▶ both brokers dispatch the log up to where it ended then
                      ─▶ for each topic: is the queue whose last message is oldest empty there?

To *dispatch* the log is to add its records to the consume queues. A queue that has messages here,
but is empty at the master once both have dispatched them, was deleted.

A topic may be deleted and created again between two copies of the table, so every change starts a
sweep of all topics. A deletion takes all of a topic's queues, so the first one that the master
still has ends the requests about that topic. The result is kept by store/queues/deletions.py.
"""

from collections.abc import Awaitable, Callable
from operator import attrgetter
from typing import Final, final

import structlog

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.wire.frames.command import Command

TOPICS_A_ROUND: Final = 500

log = structlog.get_logger("classic")


@final
class DeletedQueues:
    """Sweeps the queues of a slave, a part in each round of its tables."""

    def __init__(
        self, call: Callable[[int, dict[str, str]], Awaitable[Command]], queues: ConsumeQueues
    ) -> None:
        self._call = call
        self._queues = queues
        self._is_changed = False
        self._next_at: int | None = None  # the next sweep begins once this offset is dispatched
        self._left: list[str] = []
        self._dispatched = 0  # at the master, in the round before
        self._refusal = ""

    def topics_changed(self) -> None:
        """Schedule a sweep, because the master's table of topics has changed."""
        self._is_changed = True

    async def sweep(self, master_end: int, behind: str) -> None:
        """Check the next `TOPICS_A_ROUND` topics for queues that the master has deleted.

        `behind` is the master's `dispatchBehindBytes`. Raises `OSError`, and whatever `call` does.
        """
        # After a change of topics, a sweep is due once the master's present log end is dispatched.
        if self._is_changed:
            self._is_changed = False
            self._next_at = master_end
        elif self._next_at is not None:
            self._next_at = min(self._next_at, master_end)  # the master may have lost its tail
        # Find how far both brokers have dispatched. The master does not read its end and `behind`
        # at one moment, so the lower result of this round and the last one counts.
        before = self._dispatched
        self._dispatched = master_end - _number(behind)
        dispatched = min(before, self._dispatched, self._queues.dispatched_offset)
        if not self._left and self._next_at is not None and dispatched >= self._next_at:
            self._left = self._queues.topics()  # The last sweep is over, and the next one begins.
            self._next_at = None
        part = self._left[-TOPICS_A_ROUND:]
        dead = dict[tuple[str, int], int]()
        for topic in part:
            for queue in sorted(self._queues.queues_of(topic), key=attrgetter("physical_end")):
                end = queue.physical_end  # where its last message ends in the log; 0 without one
                # Leave the topic at the first queue that the master still has, or that may look
                # empty there only because its last message is not dispatched yet.
                if end > dispatched or (end and not await self._is_empty(topic, queue.queue_id)):
                    break
                if end:
                    dead[topic, queue.queue_id] = end
        del self._left[-TOPICS_A_ROUND:]
        if dead:
            deletions = self._queues.deletions.with_floors(dead)
            self._queues.removal.apply_deletions(deletions.cut(self._queues.dispatched_offset))
            log.info("classic.queues_deleted", topics=sorted({topic for topic, _ in dead})[:20])

    async def _is_empty(self, topic: str, queue_id: int) -> bool:
        """Whether the master says that the queue has never had a message."""
        ext = {"topic": topic, "queueId": str(queue_id), "lo": "false"}  # lo: of a static topic
        response = await self._call(RequestCode.GET_MAX_OFFSET, ext)
        if response.code == ResponseCode.SUCCESS:
            return str(response.ext.get("offset")) == "0"
        if response.code == ResponseCode.NO_PERMISSION and not self._refusal:
            self._refusal = response.remark or "refused"
            hint = "allow request 30, or a topic that was created again may show its old messages"
            log.warning("classic.queue_ends_refused", remark=self._refusal, hint=hint)
        return False


def _number(text: str) -> int:
    """The number in a value of the runtime information; unreadable means far behind."""
    return int(text) if text.isdecimal() and len(text) < 19 else 1 << 62
