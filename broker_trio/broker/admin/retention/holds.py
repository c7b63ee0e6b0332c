"""Lists the reasons for which an operator's request to free space must keep the commit log.

    oldest  | free | free | a group's first unread message … | … | being written |  newest

Such a reason is a *hold*: unread messages, dead letters, delayed messages, a topic's retention, or
a slave or backup that has not copied the segment yet. Each hold names the first offset that it
needs, and `cluster free` deletes only up to the lowest one.
"""

from collections.abc import Iterator
from typing import final

import trio

from broker_trio.broker.balance.unread import ANY_TOPIC, UnreadFinder
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.keeping.given_up import GivenUpTransactions
from broker_trio.broker.keeping.letters import WaitingLetters
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.backup_ends import BackupEnds
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model import names
from broker_trio.model.pair import PAIR_IDS_MAX
from broker_trio.model.settings.placement import retention_hours_of, retention_text
from broker_trio.runtime.seams import Clock
from broker_trio.store.replica import NO_BOUND
from broker_trio.store.retention import HOUR_MS
from broker_trio.store.store import Store
from broker_trio.wire.retention import HoldCause, RetentionHold


@final
class RetentionHolds:
    """Asks everything that may need old segments. Its methods raise `OSError`."""

    def __init__(
        self,
        *,
        store: Store,
        role: BrokerRole,
        topics: BrokerTopics,
        unread: UnreadFinder,
        letters: WaitingLetters,
        given_up: GivenUpTransactions,
        backups: BackupEnds,
        clock: Clock,
        config: BrokerConfig,
    ) -> None:
        self._store = store
        self._role = role
        self._topics = topics
        self._unread = unread
        self._letters = letters
        self._given_up = given_up
        self._backups = backups
        self._clock = clock
        self._has_slave = config.replication.is_on or config.classic.serve

    async def list_all(self, *, is_master: bool) -> list[RetentionHold]:
        """Return the reasons to keep the log, each with the first offset that it needs.

        A slave leaves groups and topics to its master, which knows who is online.
        """
        retention = self._store.retention
        holds = [
            RetentionHold(
                HoldCause.STORE, retention.find_store_begin(), "the rest is still being written"
            ),
            RetentionHold(
                HoldCause.PENDING,
                await retention.held_from(),
                "delayed messages, timers, transactions or reservations wait in the next segment",
            ),
        ]
        if is_master:
            for half in await self._given_up.list_before(NO_BOUND, 1):
                text = "a given-up transaction waits for its decision in the next segment"
                holds.append(RetentionHold(HoldCause.TRANSACTION, half.physical_offset, text))
            found = [await self._find_unread(), await self._find_dead_letters()]
            holds += [
                hold for hold in (*found, await self._find_topic_retention()) if hold is not None
            ]
            holds += self._list_slaves()
        return [*holds, *self._list_backups()]

    def _list_backups(self) -> Iterator[RetentionHold]:
        for kind, report in self._backups.list_current().items():
            minutes = max(0, self._clock.wall_ms() - report.reported_ms) // 60_000
            text = f"the backup to a {kind} lacks the next segment (reported {minutes} min ago)"
            yield RetentionHold(HoldCause.BACKUP, report.end, text)

    def _list_slaves(self) -> Iterator[RetentionHold]:
        log = self._store.log
        lags = self._role.list_lags(self._clock.monotonic())
        is_reported = any(lag.in_sync or lag.replica_id <= PAIR_IDS_MAX for lag in lags)
        if self._has_slave and not is_reported:
            text = "the slave does not report what it has, so this may be the only copy"
            yield RetentionHold(HoldCause.SLAVE, log.min_offset, text)
        for lag in lags:
            text = f"replica {lag.replica_id} has not copied the next segment"
            yield RetentionHold(HoldCause.SLAVE, log.max_offset - lag.bytes, text)

    async def _find_unread(self) -> RetentionHold | None:
        found = await self._unread.find_oldest()
        if found is None:
            return None
        offset, (group, topic) = found
        text = f"group {group} has not consumed the messages of topic {topic} in the next segment"
        if topic == ANY_TOPIC:
            text = f"group {group} was created before the next segment ended, and has not started"
        return RetentionHold(HoldCause.GROUP, offset, text, group)

    async def _find_dead_letters(self) -> RetentionHold | None:
        found = await self._letters.list_before(NO_BOUND)
        if not found:
            return None
        offset, queue = found[0]
        group = queue.topic.removeprefix(names.dlq_topic(""))
        text = f"dead letters of group {group} wait in the next segment"
        return RetentionHold(HoldCause.DEAD_LETTERS, offset, text, group)

    async def _find_topic_retention(self) -> RetentionHold | None:
        """Find the first message that is younger than the retention of its topic."""
        store = self._store
        now_ms = store.retention.aging.now_ms()
        written = [(segment.base, segment.modified_ms) for segment in store.log.segments.all]
        holds = []
        for topic, config in list(self._topics.table.items()):
            if not (hours := retention_hours_of(config.attributes)):
                continue
            young = (base for base, at_ms in written if at_ms + hours * HOUR_MS > now_ms)
            begin = next(young, store.log.max_offset)
            text = f"topic {topic} keeps the next segment for {retention_text(hours)}"
            for queue in list(store.queues.queues_of(topic)):
                offset = await queue.find_log_offset(await queue.find_min(begin))
                if offset is not None:
                    holds.append(RetentionHold(HoldCause.TOPIC_RETENTION, offset, text, topic))
                await trio.lowlevel.checkpoint()
        return min(holds, key=lambda hold: hold.offset, default=None)
