"""Lists who keeps a master's commit log beyond its retention, before that fills the disk.

Such a waiter is *overdue*. Most often it is a group that nobody runs any more. The list becomes a
metric with an alert, and a finding of `doctor`.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.broker.keeping.waiters import Waiters
from broker_trio.broker.role import BrokerRole
from broker_trio.store.store import Store
from broker_trio.store.user import MessageWaiter

OVERDUE_MAX: Final = 100  # those that keep most of the log
SEARCH_EVERY_S: Final = 60.0

log = structlog.get_logger()


@final
class OverdueWaiters:
    """`latest` is the result of the last search, for scrapes, which must not wait for the disk."""

    def __init__(self, store: Store, role: BrokerRole, waiters: Waiters) -> None:
        self._store = store
        self._role = role
        self._waiters = waiters
        self.latest: list[MessageWaiter] = []

    async def search(self) -> list[MessageWaiter]:
        """Return the overdue waiters. A slave leaves that to its master. Raises `OSError`."""
        retention = self._store.retention
        if retention.config.when_disk_full == "delete" or not self._role.is_master():
            return []
        end = retention.find_expired_end()
        if end <= self._store.log.min_offset:
            return []
        return (await self._waiters.list_unmovable(end))[:OVERDUE_MAX]

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep `latest` current until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(SEARCH_EVERY_S)
            try:
                self.latest = await self.search()
            except OSError as error:
                log.warning("retention.overdue_not_searched", problem=str(error))
