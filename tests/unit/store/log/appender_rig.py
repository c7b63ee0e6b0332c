"""Provides a commit log with its tables."""

import random

from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY, StoreConfig
from broker_trio.store.dispatcher import LogDispatcher
from broker_trio.store.entry import Entry
from broker_trio.store.index.index import Index
from broker_trio.store.log.appender import Appender
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.scan import RecoveryProgress, scan
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.stats import StoreStats
from tests.sim.store.store_workload import HOST


class Rig:
    """A log with its tables, opened empty, without a loop."""

    def __init__(self, config: StoreConfig = TINY, host: bytes = HOST) -> None:
        self.disk = SimDisk(random.Random(1))
        self.clock, self.stats = ManualClock(), StoreStats()
        self.log = CommitLog(self.disk, config, self.stats)
        self.queues, self.index = (
            ConsumeQueues(self.disk, config, note=lambda _finding: None),
            Index(self.disk, config),
        )
        self.dispatcher = LogDispatcher(self.log, self.queues, self.index, self.stats)
        self.appender = Appender(
            self.clock, self.log, self.queues, self.dispatcher, self.stats, host
        )
        self.log.open_at(0, None)

    async def recovered(self) -> list[Entry]:
        """The entries as recovery would make them, from the bytes."""
        self.log.write_out()
        entries: list[Entry] = []
        await scan(
            self.log.segments,
            0,
            doubt_from=0,
            on_entries=entries.extend,
            progress=RecoveryProgress(),
        )
        return entries
