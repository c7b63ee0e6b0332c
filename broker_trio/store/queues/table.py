"""Holds the consume queues by topic and queue id, and the next offsets of deleted topics.

The offsets of a queue do not go back when its topic is deleted, because an offset that a consumer
still has must never refer to another message. So the queues of a deleted topic stay as empty ones
that begin at their old next offset. A topic is in `kept_offsets` until one of its queues has a
message again, or until the log has no record that is older than the deletion. At most
`DELETED_TOPICS_MAX` are kept; the oldest is forgotten first.

`kept_offsets` is about queue offsets. `deletions` is about the commit log, which keeps the records
of a deleted topic: it has the log offsets before which those no longer count. It lists the
deletions by our brokers (`deletions.topics`) apart from those by Apache's broker. A topic stays
listed there when it is created again, so `is_deleted` also checks its queues for later messages.

`ConsumeQueues` and its parts share one `QueueTable`.
"""

from collections.abc import Collection, Iterator
from typing import Final, final

from broker_trio.runtime.slices import Slices
from broker_trio.store.open_files import OpenFiles
from broker_trio.store.queues.consume_queue import ConsumeQueue, UnitGuard
from broker_trio.store.queues.deletions import DELETED_TOPICS_MAX, Deletions
from broker_trio.store.queues.files import CONSUME_QUEUE_DIRECTORY
from broker_trio.store.queues.marks import Deleted, QueueMarks, marks_of, pack_deleted

MARKS_A_SLICE: Final = 500  # queues


@final
class QueueTable:
    """Queues by topic and queue id, and which records of the commit log they cover."""

    def __init__(self, files: OpenFiles, segment_units: int) -> None:
        self.files = files
        self._units = segment_units
        self.guard: UnitGuard | None = None
        self.topics: dict[str, dict[int, ConsumeQueue]] = {}
        self.kept_offsets: dict[str, Deleted] = {}  # of deleted topics without a new message
        self.being_deleted: list[str] = []  # new messages of these topics would be deleted too
        self.offsets_to_keep: dict[str, Deleted] = {}  # of one, while its marks are being written
        self.is_changed = False  # a queue was added or removed after the marks were written
        self.min_physical = 0  # The records before this commit-log offset have expired.
        self.dispatched_offset = 0  # All records before this one have their units.
        self.cuts = 0  # how often units were removed or hidden
        self.deletions = Deletions()
        self.dead_end = 0  # no later record belongs to a queue that Apache's broker has deleted
        self.deleted_end = 0  # no later record belongs to one of `deletions.topics`

    def __iter__(self) -> Iterator[ConsumeQueue]:
        for queues in self.topics.values():
            yield from queues.values()

    def get(self, topic: str, queue_id: int) -> ConsumeQueue | None:
        """The queue, also an empty one; None if it never had a message."""
        queues = self.topics.get(topic)
        return None if queues is None else queues.get(queue_id)

    def min_offset(self, topic: str, queue_id: int) -> int:
        """The first readable message; 0 for an unknown queue."""
        queue = self.get(topic, queue_id)
        return 0 if queue is None else queue.min_offset

    def max_offset(self, topic: str, queue_id: int) -> int:
        """One past the last readable message; 0 for an unknown queue."""
        queue = self.get(topic, queue_id)
        return 0 if queue is None else queue.max_offset

    def queues_of(self, topic: str) -> list[ConsumeQueue]:
        """The topic's queues by id."""
        queues = self.topics.get(topic)
        return [queues[queue_id] for queue_id in sorted(queues)] if queues else []

    def is_deleted(self, topic: str) -> bool:
        """Whether the topic was deleted, and has had no message since."""
        end = self.deletions.topics.get(topic, 0)
        return end > 0 and all(queue.physical_end <= end for queue in self.queues_of(topic))

    def set_deletions(self, deletions: Deletions) -> None:
        if deletions != self.deletions:
            self.deletions, self.dead_end = deletions, deletions.end()
            self.deleted_end = max(deletions.topics.values(), default=0)

    def new(self, topic: str, queue_id: int, begin: int = 0) -> ConsumeQueue:
        """Make a queue without adding it to the table."""
        return ConsumeQueue(self.files, self._units, topic, queue_id, begin, self.guard)

    def add(self, queue: ConsumeQueue) -> ConsumeQueue:
        """Add a queue to the table, and return it."""
        self.topics.setdefault(queue.topic, {})[queue.queue_id] = queue
        self.is_changed = True
        return queue

    def keep_deleted(self, topic: str, deleted: Deleted) -> None:
        """Add the queues of a deleted topic as empty ones that begin at their next offsets."""
        if len(self.kept_offsets) >= DELETED_TOPICS_MAX:
            oldest = next(iter(self.kept_offsets))
            del self.kept_offsets[oldest], self.topics[oldest]
        self.kept_offsets[topic] = deleted
        for queue_id, offset in deleted.next_offsets.items():
            self.add(self.new(topic, queue_id, offset))

    def forgettable(self, min_physical: int) -> list[str]:
        """The deleted topics that have no message in a log that begins at `min_physical`."""
        return [
            topic
            for topic, deleted in self.kept_offsets.items()
            if deleted.log_end <= min_physical
            and not any(queue.physical_end for queue in self.topics[topic].values())
        ]

    def forget(self, topic: str) -> None:
        """Remove a deleted topic with its next offsets: a new one of that name begins at 0."""
        del self.kept_offsets[topic], self.topics[topic]
        self.is_changed = True

    def remove_queue(self, queue: ConsumeQueue) -> None:
        """Remove one queue with its files. Raises `OSError`."""
        self.is_changed = True
        if len(self.topics[queue.topic]) == 1:
            self.kept_offsets.pop(queue.topic, None)
            self.remove(queue.topic)
            return
        del self.topics[queue.topic][queue.queue_id]
        queue.unlink_all()
        self.files.remove_directory(f"{CONSUME_QUEUE_DIRECTORY}/{queue.topic}", queue.directory)

    def remove(self, topic: str) -> None:
        """Remove a topic's queues with their files and directories. Raises `OSError`."""
        directory = f"{CONSUME_QUEUE_DIRECTORY}/{topic}"
        for queue in self.topics.pop(topic).values():
            queue.unlink_all()
            self.files.remove_directory(directory, queue.directory)
        self.files.remove_directory(CONSUME_QUEUE_DIRECTORY, directory)

    def marks(self, physical_end: int, without: Collection[str] = ()) -> Slices[QueueMarks]:
        """The marks of all queues; topics in `offsets_to_keep` count as deleted already.

        `without`: deleted topics to leave out.
        """
        gone = self.kept_offsets | self.offsets_to_keep
        marks = QueueMarks(
            physical_end=physical_end, complete_to=physical_end, min_physical=self.min_physical
        )
        count = 0
        left_out = set(without)
        for topic, by_id in self.topics.copy().items():
            if topic not in gone:
                marks.queues[topic] = marks_of(by_id.values())
            elif topic not in left_out:
                marks.deleted[topic] = pack_deleted(gone[topic].next_offsets)
                marks.deleted_ends[topic] = gone[topic].log_end
            count += len(by_id)
            if count >= MARKS_A_SLICE:
                count = 0
                yield
        return marks
