"""Frees on a slave what `cluster free` has freed on its master while the slave was away.

The master reports how far it has freed when the slave attaches. Segments that the master deleted
for lack of space are not included, because the slave may have their only copy.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.broker.admin.retention.holds import RetentionHolds
from broker_trio.broker.role import BrokerRole
from broker_trio.model.parse.sizes import bytes_text
from broker_trio.store.retention import Freeing
from broker_trio.store.store import Store
from broker_trio.timeline.recorder import record_event

POLL_S: Final = 10.0

log = structlog.get_logger()


@final
class FreeingFollower:
    """Asks retention to delete the freed segments, once no backup or pending work needs them."""

    def __init__(self, store: Store, role: BrokerRole, holds: RetentionHolds) -> None:
        self._log = store.log
        self._retention = store.retention
        self._role = role
        self._holds = holds

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow the master until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(POLL_S)
            try:
                await self._follow_master()
            except OSError as error:
                log.warning("retention.freeing_postponed", problem=error.strerror)

    def _is_due(self) -> bool:
        """Return whether this slave still has segments that its master has freed.

        A promoted replica keeps them, because groups may now be reset to them.
        """
        is_behind = self._log.min_offset < self._retention.master_freed_to
        return is_behind and self._retention.freeing is None and not self._role.is_master()

    async def _follow_master(self) -> None:
        if not self._is_due():
            return
        holds = await self._holds.list_all(is_master=False)
        up_to = min(self._retention.master_freed_to, *(hold.offset for hold in holds))
        up_to -= up_to % self._log.segments.segment_bytes
        if self._is_due() and up_to > self._log.min_offset:
            size = bytes_text(up_to - self._log.min_offset)
            record_event("space", f"frees the oldest {size} of the commit log, as its master has")
            self._retention.freeing = Freeing(up_to, heeds_groups=False)
