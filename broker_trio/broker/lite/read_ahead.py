"""Prefetches the lite topics that a client will pop next, when a pop has to read from disk.

By itself, a pop reads only the queue at which it has stopped. That is enough for a few long queues.
With a backlog in many short lite topics, each response would carry only one of them.

So popping.py calls `ReadAhead.read` before it tries such a pop again. The *ready names* are those
that have a message for the client, either a redelivery (`repeats`) or a new one (`fresh`). `wish`
is the pop's request.
"""

from collections.abc import Awaitable, Callable
from itertools import chain, islice
from typing import Final, NamedTuple, final

from broker_trio.broker.lite.cursors import LiteCursors
from broker_trio.broker.lite.subscriptions import ReadyNames
from broker_trio.broker.pop.taking import BYTES_MAX, PopTaker, PopWish
from broker_trio.model.lite import lite_queue_name
from broker_trio.store.store import Store

NAMES_AHEAD: Final = 128


class NextRead(NamedTuple):
    """Where a group goes on in a lite topic. `repeats` counts the messages due for redelivery."""

    name: str
    topic_id: int
    offset: int
    repeats: int


@final
class ReadAhead:
    """Loads the units of the next messages into the index's cache.

    If there are none to load, it reads the messages themselves, and keeps them in `wish.cold` for
    the pop's next attempt.
    """

    def __init__(self, store: Store, cursors: LiteCursors, taker: PopTaker) -> None:
        self._index = store.lite
        self._reader = store.lite_reader
        self._cursors = cursors
        self._taker = taker

    async def read(
        self, wish: PopWish, ready: ReadyNames, parent: str, wait: Callable[[], Awaitable[None]]
    ) -> None:
        """Load what a pop of the next ready names will read.

        `wait` is what the pop itself would wait for. Raises `Refused` and `OSError`.
        """
        listed = islice(chain(ready.repeats, ready.fresh), NAMES_AHEAD)
        names = [one.name for one in listed if one.parent == parent]
        await self._index.load(parent, names)
        reads = self._plan(wish.group, parent, names)
        if await self._reader.fetch_units([(one.topic_id, one.offset) for one in reads]):
            return  # The pop lacked an index entry. Its messages are probably in the page cache.
        # No index entry held the pop up, so it lacked the messages. Read enough for one batch.
        room = wish.count
        size = 0
        for one in reads:
            if room <= 0 or size >= BYTES_MAX:
                break
            position = (lite_queue_name(parent, one.name), 0, one.offset)
            got = await self._taker.read_cold(wish, position, min(one.repeats or room, room))
            room -= got.count
            size += got.bytes
        await wait()
        await self._index.load(parent, names)
        for one in reads:
            topic = self._index.find_nowait(parent, one.name)
            if topic is None or topic.id != one.topic_id:
                wish.cold.clear()  # a name has expired, and its offsets mean other messages now

    def _plan(self, group: str, parent: str, names: list[str]) -> list[NextRead]:
        """Return where the group's next pop would read in each name.

        That is its first unacknowledged offset. The name's `queue` in memory has it if the group is
        consuming the name, and else the index. A name is left out if it has expired, is blocked by
        a message that awaits its ack or retry, or has nothing unread.
        """
        reads = []
        for name in names:
            topic = self._index.find_nowait(parent, name)
            queue = self._cursors.find(parent, name, group)
            if topic is None or (queue is not None and queue.has_running_reservation):
                continue
            cursor = topic.cursor_of(group) if queue is None else queue.lowest
            offset = max(cursor or 0, topic.first)
            if offset < topic.end:
                reads.append(NextRead(name, topic.id, offset, 0 if queue is None else queue.ready))
        return reads
