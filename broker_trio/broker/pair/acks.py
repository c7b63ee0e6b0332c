"""Decides when a send is answered and how much consumers may read (failover rules 6 and 7).

    append ─▶ wait(end) ─▶ [ end, deadline, done ] ─▶ …         in the order of the log
    run ────▶ wait_run ──▶ one entry for all, answered in as many parts as acks cut it into
    own copy ────────┐
                     ├─ min ─▶ confirm ─▶ readers' bound, then every waiter at or below it
    slave's ack ─────┘

With `min_copies` 2 a message is confirmed when both members hold it. With 1 it is confirmed when
this replica holds it and still has its lease. The flush mode says whether a copy must be on disk.
Waiters are in log order and have equal timeouts, so only the first one needs to be checked.

A late send is stored but not known to be safe. It gets FLUSH_DISK_TIMEOUT (10) if this disk was
slow, SLAVE_NOT_AVAILABLE (11) if no slave is in sync, and FLUSH_SLAVE_TIMEOUT (12) if the slave
answered too late or this replica lost the right to answer.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Sequence
from enum import IntEnum
from itertools import groupby
from typing import Final, NamedTuple, Protocol, final

import trio

from broker_trio.broker.pair.role import PairRole
from broker_trio.broker.pair.stream.followers import Followers
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.histogram import PUT_SECONDS, Histogram
from broker_trio.runtime.seams import Clock
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.replica import NO_BOUND

WAITERS_MAX: Final = 200_000


class AckOutcome(IntEnum):
    """Says how a wait ended. Each value is the response code of the send."""

    OK = ResponseCode.SUCCESS
    NOT_FLUSHED = ResponseCode.FLUSH_DISK_TIMEOUT
    NO_SLAVE = ResponseCode.SLAVE_NOT_AVAILABLE
    SLAVE_LATE = ResponseCode.FLUSH_SLAVE_TIMEOUT


Done = Callable[[AckOutcome], None]
RunDone = Callable[[AckOutcome, int], None]
"""Receives the outcome of the next `count` messages of a run."""

REMARKS: Final = {
    AckOutcome.NOT_FLUSHED: "stored, but not known to be on disk within store.flush_timeout_ms",
    AckOutcome.NO_SLAVE: "stored here, but no slave is in sync to hold it too",
    AckOutcome.SLAVE_LATE: (
        "stored here, but no second copy was confirmed within replication.slave_timeout_ms, or "
        "this broker lost the right to acknowledge with one copy"
    ),
}


class MustForward(Refused):
    """Says that this replica may not write now, and that the request may wait for a master.

    Whoever handles a request passes it to `BrokerRole.queue_for_forwarding`. For the broker's own
    writes, it is a refusal like any other.
    """

    def __init__(self, refusal: Refused) -> None:
        super().__init__(refusal.code, refusal.remark)


class Copy(Protocol):
    """`Acks` needs this much of the store."""

    log: CommitLog
    bound: int

    @property
    def own_end(self) -> int: ...

    @property
    def is_sync(self) -> bool: ...

    @property
    def confirm_offset(self) -> int: ...

    def raise_bound(self, physical_end: int) -> None: ...


class AckWaiter(NamedTuple):
    """Waits for a run of messages, each of which is answered once it is confirmed."""

    ends: Sequence[int]  # where the unanswered messages end in the commit log
    deadline: float
    done: RunDone
    began: float

    @property
    def first_end(self) -> int:
        return self.ends[0]

    @property
    def end(self) -> int:
        return self.ends[-1]


@final
class Acks:
    """Keeps the waiting sends, advances the confirm offset, and refuses sends that cannot wait."""

    def __init__(
        self,
        store: Copy,
        role: PairRole,
        followers: Followers,
        clock: Clock,
        *,
        slave_timeout_s: float,
        flush_timeout_s: float,
        forwards_sends: bool = False,
    ) -> None:
        """With `forwards_sends`, a send that rule 5 forbids raises `MustForward`."""
        self._store, self._role, self._followers, self._clock = store, role, followers, clock
        self._slave_timeout_s, self._flush_timeout_s = slave_timeout_s, flush_timeout_s
        self._waiters: deque[AckWaiter] = deque()
        self.waiting_count = 0  # messages
        self._commit_end = 0  # of the last transaction commit, in the commit log
        self._inherited_end = 0  # of the commit log when this replica began to lead
        self._some = trio.Event()
        self._led = False
        self.expects_degrade = False  # a send that waits makes this master go on alone
        self._forwards_sends = forwards_sends
        self.outcomes = dict.fromkeys(AckOutcome, 0)
        self.refused_no_slave = self.refused_role = self.refused_busy = 0
        self.waits_s = Histogram(PUT_SECONDS)  # how long sends waited for a second copy
        self._confirmed = -1

    # -- before an append -------------------------------------------------------------------------

    def check(self, count: int, refusals: int) -> None:
        """Refuse sends by rule 5, or if no slave would copy them. See `BrokerRole.check_write`.

        Raises `Refused` unless all `count` messages may wait, and counts `refusals` refusals.
        """
        now = self._clock.monotonic()
        refusal = self._role.may_write(now)
        if refusal is not None:
            if self._forwards_sends:
                raise MustForward(refusal)
            self.refused_role += refusals
            raise Refused(refusal.code, refusal.remark)
        if self._role.min_copies > 1:
            missing = self._followers.missing(self._store.log.max_offset, now)
            if missing >= self._slave_timeout_s and not self.expects_degrade:
                self.refused_no_slave += refusals
                raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, self._no_slave(missing))
        if self.waiting_count + count > WAITERS_MAX:
            self.refused_busy += refusals
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"[OVERLOAD]{self.waiting_count} sends wait for a second copy, limit {WAITERS_MAX}",
            )

    def _no_slave(self, missing: float) -> str:
        attached = len(self._followers)
        what = f"{attached} attached, none in sync" if attached else "none is attached"
        return (
            "SLAVE_NOT_AVAILABLE: two copies are needed and no slave has been in sync for "
            f"{missing:.1f} s ({what}); start it, or let this master run degraded: broker-trio "
            "degrade NAME/ID"
        )

    # -- waiting ----------------------------------------------------------------------------------

    @property
    def durability(self) -> str:
        """Return the durability that SEND_OK stands for now."""
        if self._role.min_copies > 1:
            return "replicated_disk" if self._store.is_sync else "replicated"
        return "disk" if self._store.is_sync else "memory"

    @property
    def epoch_counter(self) -> int:
        return self._role.epoch.counter

    def note_commit(self) -> None:
        """Note that a transaction commit was just appended. A one-way commit has no waiter."""
        self._commit_end = self._store.log.max_offset

    @property
    def send_waits(self) -> bool:
        """Return whether a send or a transaction commit is not confirmed yet (T5).

        The previous master's last messages count too. It may have acknowledged them just before it
        died, and no consumer sees them until they are confirmed again.
        """
        awaited_end = max(self._commit_end, self._inherited_end)
        return self.waiting_count > 0 or awaited_end > self._store.confirm_offset

    def oldest_wait_s(self, now: float) -> float:
        """Return how long the oldest waiter has waited, or 0 if there is none."""
        return now - self._waiters[0].began if self._waiters else 0.0

    def uncopied_s(self, now: float) -> float:
        """Return how long the oldest waiter has waited, or 0 if the slave holds its message."""
        lacks = self._waiters and self._followers.held() < self._waiters[0].first_end
        return self.oldest_wait_s(now) if lacks else 0.0

    def wait(self, end: int, done: Done) -> None:
        """Call `done` once, later: when `end` is confirmed, or at the deadline of this mode."""
        self.wait_run((end,), lambda outcome, _: done(outcome))

    def wait_run(self, ends: Sequence[int], done: RunDone) -> None:
        """Wait for the messages that end at these ascending offsets.

        `done` is called once for neighbouring messages with the same outcome. Confirmed messages
        never wait for the rest of their run.
        """
        two = self._role.min_copies > 1
        timeout_s = self._slave_timeout_s if two else self._flush_timeout_s
        now = self._clock.monotonic()
        self._waiters.append(AckWaiter(ends, now + timeout_s, done, now))
        self.waiting_count += len(ends)
        self._some.set()

    async def confirmed(self, end: int) -> AckOutcome:
        """Wait in a task until `end` is confirmed or late. Cancelling discards the outcome."""
        event, result = trio.Event(), [AckOutcome.SLAVE_LATE]

        def done(outcome: AckOutcome) -> None:
            result[0] = outcome
            event.set()

        self.wait(end, done)
        self.release()
        await event.wait()
        return result[0]

    async def drained(self) -> None:
        """Wait until the sends that wait now have their answers."""
        if self._waiters:
            await self.confirmed(self._waiters[-1].end)

    # -- the confirm offset -----------------------------------------------------------------------

    def release(self) -> None:
        """Advance the confirm offset and answer sends, after a write, flush, ack or new role."""
        role, store = self._role, self._store
        if not role.owns:
            return
        if role.min_copies > 1:
            confirm = min(store.own_end, self._followers.held())
            if confirm > store.bound:
                store.raise_bound(confirm)
            self._answer(confirm)
        else:
            confirm = store.own_end
            if self._waiters and self._waiters[0].first_end <= confirm:
                alone = role.may_answer_alone(self._clock.monotonic())
                self._answer(confirm, AckOutcome.OK if alone else AckOutcome.SLAVE_LATE)
        if store.confirm_offset != self._confirmed:
            self._confirmed = store.confirm_offset
            role.confirm(self._confirmed)

    def _answer(self, confirm: int, outcome: AckOutcome = AckOutcome.OK) -> None:
        """Answer every message that ends at or before `confirm`."""
        waiters = self._waiters
        while waiters and waiters[0].end <= confirm:
            waiter = waiters.popleft()
            self._tell(waiter, outcome, len(waiter.ends))
        if waiters and waiters[0].first_end <= confirm:  # an ack in the middle of a run
            waiter = waiters[0]
            count = bisect_right(waiter.ends, confirm)
            waiters[0] = waiter._replace(ends=waiter.ends[count:])
            self._tell(waiter, outcome, count)

    def _tell(self, waiter: AckWaiter, outcome: AckOutcome, count: int) -> None:
        self.outcomes[outcome] += count
        self.waiting_count -= count
        if self._role.min_copies > 1:
            self.waits_s.observe_many(self._clock.monotonic() - waiter.began, count)
        waiter.done(outcome, count)

    def role_changed(self) -> None:
        """Adapt to a new record. A replica that no longer leads fails all waiting sends."""
        role, store = self._role, self._store
        if role.owns and role.min_copies == 1:
            store.raise_bound(NO_BOUND)
        elif store.bound == NO_BOUND:
            store.bound = store.confirm_offset  # visible messages stay visible
        if role.leads and not self._led:
            self._followers.begin(self._clock.monotonic())
            self._inherited_end = store.log.max_offset
        self._led = role.leads
        if not role.leads:
            self._commit_end = 0  # a slave's log may be cut
            self._inherited_end = 0
            self._answer(NO_BOUND, AckOutcome.SLAVE_LATE)
        self.release()

    # -- deadlines --------------------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Answer the sends that time out, until cancelled."""
        task_status.started()
        while True:
            if not self._waiters:
                self._some = trio.Event()
                await self._some.wait()
                continue
            await trio.sleep_until(self._waiters[0].deadline)
            self.expire()

    def expire(self) -> None:
        """Answer each send whose deadline has passed with the cause of its delay."""
        now = self._clock.monotonic()
        while self._waiters and self._waiters[0].deadline <= now:
            waiter = self._waiters.popleft()
            for outcome, same in groupby([self._why(end, now) for end in waiter.ends]):
                self._tell(waiter, outcome, len(list(same)))

    def _why(self, end: int, now: float) -> AckOutcome:
        if self._role.min_copies == 1:
            late = self._store.own_end < end
            return AckOutcome.NOT_FLUSHED if late else AckOutcome.SLAVE_LATE
        if self._followers.held() >= end:
            return AckOutcome.NOT_FLUSHED
        in_sync = self._followers.look(self._store.log.max_offset, now)
        return AckOutcome.SLAVE_LATE if in_sync else AckOutcome.NO_SLAVE
