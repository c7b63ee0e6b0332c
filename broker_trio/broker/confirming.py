"""Confirms a change of topics, groups or offsets: it is then as durable as a send.

    a request with the effect "changes" ─┐            ┌─▶ this disk ─────────────┐
    a group's first offset in a queue ───┴─▶ confirm ─┴─▶ the slave's (a marker) ┴─▶ the response

A handler only changes tables in memory. The pipeline then holds its response until the tables are
saved here and on the slave. The slave reports that by echoing a marker (pair/markers.py).

If the slave does not echo it, a pair with automatic failover drops the slave and runs degraded, as
it does for a send. Any other pair responds with success and the warning `oneCopy`.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.broker.groups.table import OffsetTable
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.saving import ChangeSaver
from broker_trio.model.codes import CHANGE_WARNINGS, NOT_SAVED_FIELD, ONE_COPY_FIELD, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Later, Parked, Response
from broker_trio.remoting.rate_limited_log import LogLimit
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store

RETRY_S: Final = 1.0

log = structlog.get_logger()


@final
class ChangeConfirmer:
    """Waits until changes of the tables are saved here and, in a pair, on the slave.

    Every successful response to such a change passes through `confirm`.
    """

    def __init__(
        self,
        *,
        store: Store,
        role: BrokerRole,
        saver: ChangeSaver,
        offsets: OffsetTable,
        clock: Clock,
    ) -> None:
        self._store = store
        self._role = role
        self._saver = saver
        self._offsets = offsets
        self._starts = offsets.new_starts
        self._clock = clock
        self._one_copy_log = LogLimit()
        self._failure_log = LogLimit()

    async def confirm(self, step_downs: int | None, *, is_start: bool) -> list[str]:
        """Wait until all changes so far are durable. Return the applicable `CHANGE_WARNINGS`.

        The result lists the warnings' keys. `step_downs` is what `count_step_downs` returned
        before the change, which shows whether this replica has lost the master's role since.
        Raises `Refused`. There are three cases:

            a single broker (no `markers`)   saves its tables, which is all the copies it needs
            a slave (`step_downs` is None)   saves its tables, and warns of one copy
            the master of a pair             saves them, and waits for the slave's echo
        """
        markers = self._role.markers
        start_count = self._starts.count
        # `deleted` remembers deleted offsets until no other replica can bring them back. That is at
        # once on a single broker, and in a pair once the slave has echoed a later marker.
        if markers is None:
            self._offsets.deleted.note_all_saved()
        if markers is None or step_downs is None:
            is_saved = await self._save(is_start=is_start)
            has_copies = markers is None
        else:
            number = markers.request()
            self._offsets.deleted.note_markers(requested=number, saved=markers.saved_by_slave)
            is_saved = await self._save(is_start=is_start)
            has_copies = await markers.wait(number, step_downs)
        self._starts.forget_up_to(start_count)
        self._offsets.forget_old_deletions()
        warnings = [] if is_saved else [NOT_SAVED_FIELD]
        if not has_copies:
            warnings.append(ONE_COPY_FIELD)
            if self._one_copy_log.skipped_before(self._clock.monotonic()) is not None:
                log.warning("change.one_copy")
        return warnings

    def count_step_downs(self) -> int | None:
        """Return how often this replica has stepped down, or None unless it leads a pair.

        A slave gets here too, because it also stores the starts of groups.
        """
        role = self._role
        if role.markers is None or not (role.is_master() or role.leads):
            return None
        return role.markers.step_downs

    async def _save(self, *, is_start: bool) -> bool:
        """Save the changed tables, and return whether that worked.

        On a full disk, a group's start returns False, and any other change raises `Refused`.
        """
        try:
            await self._saver.save(self._store.log.max_offset)
        except OSError as error:
            if not is_start:
                remark = f"changed, but not on disk yet: {error}. Free some space, and repeat it"
                raise Refused(ResponseCode.SYSTEM_ERROR, remark) from error
            # A full disk stops no consumer. The `Persister` saves the start once there is room.
            self._warn_of_start(str(error))
            return False
        return True

    def respond_when_confirmed(
        self, handled: Response | Parked | Later, *, is_start: bool = False
    ) -> Later:
        """Wrap a handler's result, so that a success is sent only after `confirm`."""
        assert not isinstance(handled, Parked), "nobody would confirm a parked change"
        step_downs = self.count_step_downs()

        async def later() -> Response:
            response = handled if isinstance(handled, Response) else await handled()
            assert isinstance(response, Response), "nobody would confirm a parked change"
            if response.code != ResponseCode.SUCCESS:
                return response
            if warnings := await self.confirm(step_downs, is_start=is_start):
                remarks = [response.remark, *(CHANGE_WARNINGS[name] for name in warnings)]
                response.remark = "; ".join(filter(None, remarks))
                response.ext = {**(response.ext or {}), **dict.fromkeys(warnings, "true")}
            return response

        return later

    # -- the starts of groups ---------------------------------------------------------------------

    def is_start_waiting(self, group: str, topic: str) -> bool:
        return bool(self._starts.numbers) and f"{topic}@{group}" in self._starts.numbers

    async def confirm_starts(self) -> list[str]:
        """Wait until the starts of groups are as durable as a send, as `confirm` does."""
        return await self.confirm(self.count_step_downs(), is_start=True)

    def _warn_of_start(self, reason: str) -> None:
        if self._failure_log.skipped_before(self._clock.monotonic()) is not None:
            log.warning("group.start_not_confirmed", reason=reason)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Confirm the starts for which no request waits: Java's client commits one-way."""
        self._saver.reserve_space()
        task_status.started()
        while True:
            await self._starts.wait()
            try:
                await self.confirm_starts()
            except Refused as refusal:
                self._warn_of_start(refusal.remark)
                await trio.sleep(RETRY_S)
