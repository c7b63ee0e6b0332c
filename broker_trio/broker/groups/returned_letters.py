"""Remembers the dead letters that were sent back while older ones of their queue still wait.

    %DLQ%<group>   sent back │ waits, sent back, sent back, waits, …
                             ▲        └──── one run ─────┘
                             offset of group TOOLS_CONSUMER

An operator sends a dead letter back to give its group another try. The offset of the tools' group
in the dead-letter queue marks how far all letters were sent back. If the operator selects only some
letters, the offset cannot pass those that still wait, so this table keeps the later ones.

Without this table, these letters count as waiting. They may then be sent back twice, and none is
lost. So the file is optional.
"""

from bisect import bisect_left
from collections.abc import Callable
from typing import Final, final

from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.tables.holders import Number
from broker_trio.broker.tables.returned_runs import PATH, RunTable, decode_runs
from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import TOOL_GROUP
from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.wire import cbor
from broker_trio.wire.bodies.offsets import OffsetRun

PERSIST_S: Final = 1.0
RUNS_MAX: Final = 20_000  # of all queues; the table is encoded in one task step


@final
class ReturnedLetters:
    """The offset ranges (runs) of one broker's dead letters that were sent back.

    Each change replaces `table` with a new dict, which is how replication notices it.
    """

    entry_type: Final = list[tuple[Number, Number]]

    def __init__(self, disk: Disk, offsets: ConsumerOffsets, queues: ConsumeQueues) -> None:
        self.file = MetadataFile(disk, PATH, interval_s=PERSIST_S)
        self.table: RunTable = {}
        self._offsets = offsets
        self._queues = queues

    def load(self) -> None:
        """Read the file, after the offsets. If it is damaged, the broker still starts."""
        saved = self.file.load(decode_runs, self._encode, log_is_empty=True)
        self.table = saved.runs if saved else {}
        self.drop_stale()

    def _encode(self) -> bytes:
        return snapshot.with_checksum(cbor.dumps({"runs": self.table}))

    def first_waiting(self, topic: str, queue_id: int) -> int:
        """The offset below which no dead letter of the queue waits."""
        committed = self._offsets.query(TOOL_GROUP, topic, queue_id)
        return max(committed, self._queues.min_offset(topic, queue_id))

    def runs(self, topic: str, queue_id: int) -> list[OffsetRun]:
        """The runs from `first_waiting` to the queue's end."""
        return self._runs_below(self._queues.max_offset, topic, queue_id)

    def waiting_runs(self, topic: str, queue_id: int) -> list[OffsetRun]:
        """The stored dead letters of the queue that were not sent back."""
        returned = self.runs(topic, queue_id)
        begins = [self.first_waiting(topic, queue_id), *(end for _, end in returned)]
        ends = [*(begin for begin, _ in returned), self._queues.max_offset(topic, queue_id)]
        return [(begin, end) for begin, end in zip(begins, ends, strict=True) if begin < end]

    def _runs_below(
        self, end_of: Callable[[str, int], int], topic: str, queue_id: int
    ) -> list[OffsetRun]:
        runs = self.table.get(f"{topic}@{queue_id}")
        if not runs:
            return []
        low = self.first_waiting(topic, queue_id)
        high = end_of(topic, queue_id)
        cut = ((max(begin, low), min(end, high)) for begin, end in runs)
        return [(begin, end) for begin, end in cut if begin < end]

    def add(self, topic: str, queue_id: int, begin: int, end: int) -> None:
        """Note that these letters were sent back. Raises `Refused` if the table is full."""
        if self._count_runs() >= RUNS_MAX:
            self.drop_stale()
        key = f"{topic}@{queue_id}"
        runs = self.table.get(key, [])
        first = bisect_left(runs, begin, key=lambda run: run[1])
        last = bisect_left(runs, end + 1, key=lambda run: run[0])
        if first < last:
            begin = min(begin, runs[first][0])
            end = max(end, runs[last - 1][1])
        elif self._count_runs() >= RUNS_MAX:
            raise Refused(
                ResponseCode.SYSTEM_ERROR,
                f"{RUNS_MAX} runs of dead letters were sent back while older ones wait, which is "
                "the limit (RUNS_MAX): send the older ones back first",
            )
        self.adopt({**self.table, key: [*runs[:first], (begin, end), *runs[last:]]})

    def _count_runs(self) -> int:
        return sum(map(len, self.table.values()))

    def drop_stale(self) -> None:
        """Forget the runs that the offset has passed, and those of letters that the log has lost.

        A start and a new master must do so, since new dead letters get the lost ones' offsets.
        """
        table = {}
        for key in self.table:
            topic, _, number = key.rpartition("@")
            if number.isdecimal():
                table[key] = self._runs_below(self._queues.next_offset, topic, int(number))
        self.adopt({key: runs for key, runs in table.items() if runs})

    def adopt(self, table: RunTable) -> None:
        """Replace all runs."""
        if table != self.table:
            self.table = table
            self.file.touch()
