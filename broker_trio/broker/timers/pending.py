"""Indexes the pending timers in memory, in about 22 bytes each. It holds no message.

No timer below the queue offset `floor` is pending.

Recalls are indexed like timers, but under the next second, so that they outlast their timers.

    cells     4 bytes for each queue offset from `floor` to `end`: topic and size, or 0 if done
    by time   second << 32 | offset                 the order of delivery
    by name   hash of `TimerName` << 32 | offset    for recalls and copies

Hashes may collide, so the caller of `candidates` reads each record and compares its name.

Removing a timer only clears its cell. `sweep` removes such timers from the two sorted indexes once
they are an eighth of all. Offsets in the indexes count from `base`.
"""

from array import array
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import compress, count, islice
from typing import Final, final

from broker_trio.broker.timers.records import Timer, TimerName
from broker_trio.broker.timers.sorted_numbers import SortedNumbers
from broker_trio.runtime.slices import Slices

LOW: Final = 2**32 - 1
SIZE_UNIT: Final = 256
CELLS_AT_ONCE: Final = 16_384
PAGE_CELLS: Final = 256
SWEEP_MIN: Final = 1_024
TOPICS_MAX: Final = 10_000  # that are counted by name
OTHER_TOPICS: Final = "(other)"
RECALLS: Final = ""  # stands for the topic in the cell of a recall

Filed = tuple[int, int]
"""A timer's second and its queue offset."""


@final
class PendingTimers:
    """The timers and recalls at queue offsets below `end` that are not done."""

    def __init__(self, base: int = 0) -> None:
        self.base = self.floor = self.end = base
        self.count = 0  # of timers and recalls
        self.bytes = 0  # of their records, rounded up
        self.by_topic = Counter[str]()
        self._cells = array("I")
        self._by_time = SortedNumbers()
        self._by_name = SortedNumbers()
        self._first = 0  # no pending timer is before this number of `_by_time`
        self._unswept = 0
        self._topics = [RECALLS, OTHER_TOPICS]
        self._topic_ids = {RECALLS: 0, OTHER_TOPICS: 1}

    @property
    def messages(self) -> int:
        return self.count - self.by_topic[RECALLS]

    def __contains__(self, offset: int) -> bool:
        return self.floor <= offset < self.end and self._cells[offset - self.floor] != 0

    def may_be_of(self, offset: int, topic: str | None) -> bool:
        """Whether a pending record may be a message of this topic, or for None of any."""
        known = self._topics[self._cells[offset - self.floor] >> 16]
        return known != RECALLS and (topic is None or known in {topic, OTHER_TOPICS})

    # -- changing ---------------------------------------------------------------------------------

    def skip_to(self, offset: int) -> None:
        """Note that nothing is pending from `end` to before `offset`."""
        if offset > self.end:
            if self._cells:
                self._cells.frombytes(bytes(self._cells.itemsize * (offset - self.end)))
            else:
                self.floor = offset
            self.end = offset

    def add(self, timer: Timer) -> None:
        """Add a timer whose offset is at least `end`."""
        self.skip_to(timer.offset)
        topic_id = 0 if timer.is_recall else self._topic_id(timer.topic)
        units = min(len(timer.data) // SIZE_UNIT + 1, 0xFFFF)
        self._cells.append(topic_id << 16 | units)
        self.end += 1
        self.count += 1
        self.bytes += units * SIZE_UNIT
        self.by_topic[self._topics[topic_id]] += 1
        low = timer.offset - self.base
        number = timer.filed_second << 32 | low
        self._first = min(self._first, number)
        self._by_time.add(number)
        self._by_name.add(_hash_name(timer.name, recall=timer.is_recall) | low)

    def _topic_id(self, topic: str) -> int:
        if topic not in self._topic_ids:
            if len(self._topics) >= TOPICS_MAX:
                return self._topic_ids[OTHER_TOPICS]
            self._topic_ids[topic] = len(self._topics)
            self._topics.append(topic)
        return self._topic_ids[topic]

    def remove(self, offset: int) -> None:
        """Mark a pending timer as done."""
        assert offset in self
        cell = self._cells[offset - self.floor]
        self._cells[offset - self.floor] = 0
        self.count -= 1
        self.bytes -= (cell & 0xFFFF) * SIZE_UNIT
        self.by_topic[self._topics[cell >> 16]] -= 1
        self._unswept += 1

    def sweep(self) -> Slices[None]:
        """Free the memory of removed timers. Nothing may be added meanwhile."""
        # Raise `floor` to the lowest pending offset, and drop the cells below it.
        while self._cells and not self._cells[0]:
            oldest = self.oldest(1)
            done = oldest[0] - self.floor if oldest else min(CELLS_AT_ONCE, len(self._cells))
            del self._cells[:done]
            self.floor += done
            yield
        # Advance `_first` to the earliest pending timer, so that searches skip those before it.
        while page := self._by_time.page(self._first, 1 << 64):
            found = next((one for one in page if (one & LOW) + self.base in self), None)
            self._first = page[-1] + 1 if found is None else found
            if found is not None:
                break
            yield
        if self._unswept > SWEEP_MIN + self.count // 8:
            self._unswept = 0
            yield from self._by_time.keep(self._select_pending)
            yield from self._by_name.keep(self._select_pending)

    def _select_pending(self, numbers: Iterable[int]) -> list[int]:
        cells = self._cells
        shift = self.floor - self.base
        return [one for one in numbers if (at := (one & LOW) - shift) >= 0 and cells[at]]

    # -- finding ----------------------------------------------------------------------------------

    @property
    def first_second(self) -> int | None:
        """A lower bound of the earliest pending second, exact after `sweep`; None if empty."""
        page = self._by_time.page(self._first, 1 << 64)
        return page[0] >> 32 if self.count else None

    def oldest(self, most: int) -> list[int]:
        """Return the lowest pending offsets, among the `CELLS_AT_ONCE` from `floor` on."""
        return list(islice(compress(count(self.floor), self._cells[:CELLS_AT_ONCE]), most))

    def of_topic(self, topic: str) -> Iterator[list[int]]:
        """Yield the offsets of the timers that may be of a topic, in pages that may be empty."""
        if self.by_topic[topic] or self.by_topic[OTHER_TOPICS]:
            for begin in range(self.floor, self.end, PAGE_CELLS):
                offsets = range(begin, begin + PAGE_CELLS)
                yield [at for at in offsets if at in self and self.may_be_of(at, topic)]

    def in_order(
        self, most: int, *, after: Filed | None = None, before_second: int = 1 << 32
    ) -> Iterator[list[Filed]]:
        """Yield the timers in the order of delivery, in pages of up to `most`, maybe empty."""
        begin = self._first
        if after is not None:
            begin = max(begin, (after[0] << 32) + max(0, after[1] + 1 - self.base))
        while page := self._by_time.page(begin, before_second << 32)[:most]:
            begin = page[-1] + 1
            yield [(one >> 32, (one & LOW) + self.base) for one in self._select_pending(page)]

    def candidates(self, name: TimerName, *, recall: bool) -> Iterator[int]:
        """Yield the offsets of timers or recalls whose names have this name's hash, in order."""
        hashed = _hash_name(name, recall=recall)
        begin = hashed + self.floor - self.base
        while page := self._by_name.page(begin, hashed + LOW + 1):
            begin = page[-1] + 1
            yield from (at for one in page if (at := (one & LOW) + self.base) in self)


def _hash_name(name: TimerName, *, recall: bool) -> int:
    """Hash a name for the index. Python's hash is randomised, so clients cannot plan collisions."""
    return (hash((name, recall)) & LOW) << 32
