"""Finds the given-up transactions in old segments, and copies them to the end of the commit log.

Such a transaction is no longer checked, but it is undecided: its producer or an operator may still
commit it. Only its newest record in the topic `GIVEN_UP` counts, so a copy needs no other record.
"""

from typing import final

import trio

from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.broker.transactions import records
from broker_trio.broker.transactions.history import TransactionHistory
from broker_trio.broker.transactions.records import GIVEN_UP
from broker_trio.broker.transactions.writer import TransactionWriter
from broker_trio.model.message import MessageExt
from broker_trio.store.store import Store


@final
class GivenUpTransactions:
    """The undecided transactions that are no longer checked. Its methods raise `OSError`."""

    def __init__(self, store: Store, topics: BrokerTopics, writer: TransactionWriter) -> None:
        self._store = store
        self._topics = topics
        self._writer = writer
        self._history = TransactionHistory(store)
        self._settled = (-1, 0)  # `log.openings`, and the queue offset before which none waits

    async def list_before(self, log_offset: int, count_max: int) -> list[MessageExt]:
        """Return the first undecided ones before this offset.

        If the key index cannot tell, as on a full disk, a transaction counts as undecided.
        """
        queue = self._store.queues.get(GIVEN_UP, 0)
        if queue is None:
            return []
        opening = self._store.log.openings
        settled = self._settled[1] if self._settled[0] == opening else 0
        found: list[MessageExt] = []
        for offset in range(max(settled, queue.min_offset), await queue.find_min(log_offset)):
            await trio.lowlevel.checkpoint()
            half = await self._history.queued(GIVEN_UP, offset)
            if half is not None and records.is_half(half) and await self._may_wait(half):
                found.append(half)
            if not found:
                self._settled = (opening, offset + 1)
            if len(found) == count_max:
                break
        return found

    async def _may_wait(self, half: MessageExt) -> bool:
        try:
            return await self._history.is_given_up(half)
        except OSError:
            return True

    async def move(self, half: MessageExt) -> bool:
        """Copy a transaction forward, and return whether it was. Raises `Refused` too.

        A copy behind its decision would undo a rollback. A decision opens the transaction again
        first, so nothing is copied if any was opened while the history was read.
        """
        store = self._store
        writer = self._writer
        before = (store.log.openings, writer.reopenings)
        if not await self._history.is_given_up(half):
            return False
        key = records.key_of(half)
        is_unchanged = writer.is_loaded and before == (store.log.openings, writer.reopenings)
        if not is_unchanged or key in writer.table.by_key or self._topics.get(key.topic) is None:
            return False
        try:
            with store.retention.reserve(half.physical_offset):
                writer.copy_given_up(half)
        finally:
            store.write_out()
        return True
