"""Joins the reservation table, its journal and the waiting pops, and ends reservations on time.

All handlers of pop share one `PopState`. A lite queue is a lite topic, and its events go to
broker/lite/.

A holder's reservation may last for hours, and a crash may have lost its ack. So after a crash or a
failover, but not after a clean stop or a switchover, the master cuts these reservations to at most
60 s.

In an ordered group such a reservation blocks its whole queue, so it is cut to 5 s if it is
*doubted*. Each ack in the queue restarts the 5 s. A reservation is doubted in two cases:

* the flush or replication mode is asynchronous, so even an ack that succeeded may be lost;
* the record of its pop was not confirmed before a failover, so the response may never have left.
"""

from collections.abc import Iterator
from math import inf
from typing import Final, Protocol, final

import trio

from broker_trio.broker.alarm import Alarm
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.groups.collaborators import PopProgress
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.pop.journal import ReservationJournal
from broker_trio.broker.pop.reservations import READY, UNCOUNTED, QueueReservations
from broker_trio.broker.pop.table import EXPIRED_A_STEP, NAMED_MS, ReservationTable, reservations_of
from broker_trio.broker.pop.waiting import WaitingPops
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.lite import bound_parent
from broker_trio.model.settings.attribute_values import MESSAGE_TYPE
from broker_trio.remoting.dispatch import Parked, Request, Response
from broker_trio.runtime.seams import Clock
from broker_trio.store.entry import Entry
from broker_trio.store.store import Store
from broker_trio.wire.pop.handles import popped_topic
from broker_trio.wire.pop.headers import NotificationRequestHeader

EXPIRE_EVERY_S: Final = 0.02  # the least time between two expiry scans; redelivery may lag as much
RESTORED_MS: Final = 60_000
DOUBTED_MS: Final = 5_000


@final
class PoppedReservations:
    """Gives `ConsumerOffsets` access to cursors and reservations. Implements `PoppedQueues`."""

    def __init__(self, table: ReservationTable) -> None:
        self.groups = table.groups
        self._table = table

    def drop(self, key: str, queue_id: int | None) -> None:
        """On the master, drop a group's cursor and reservations in one queue, or in all for None.

        A slave learns of the drop from its master's record, and a new master from the offsets.
        """
        if self._table.is_logged and key in self.groups:
            for queue in list(self.groups[key].queues.values()):
                if queue_id in {None, queue.queue_id}:
                    self._table.drop(queue)

    def progress(self, key: str, queue_id: int) -> PopProgress | None:
        queue = self._table.find(key, queue_id)
        if queue is None:
            return None
        return PopProgress(queue.cursor, queue.count - queue.waiting, queue.waiting)

    def list_reserved(self, key: str, queue_id: int, end: int) -> Iterator[int]:
        queue = self._table.find(key, queue_id)
        if queue is None:
            return
        for reservation in queue.reservations_from(0):
            if reservation.offset >= end:
                return
            yield reservation.offset


class LitePopping(Protocol):
    """The work that pop delegates to `BrokerLite` in broker/lite/service.py."""

    def offer_queue(self, queue: QueueReservations) -> None: ...

    def handle_take_over(self) -> None: ...

    def notify(self, request: Request, header: NotificationRequestHeader) -> Response | Parked: ...


@final
class PopState:
    """The state that the handlers of pop share."""

    def __init__(
        self,
        store: Store,
        admission: Admission,
        role: BrokerRole,
        topics: BrokerTopics,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        clock: Clock,
        config: BrokerConfig,
        *,
        table: ReservationTable,
    ) -> None:
        self.store = store
        self.role = role
        self.topics = topics
        self.offsets = offsets
        self.clock = clock
        self.limits = config.pop
        self.table = table
        self.groups = table.groups
        self.journal = ReservationJournal(
            store, admission, role, table, topics, offsets, clock,
            config.store.commit_log_segment_bytes, on_lead=self._take_over,
        )  # fmt: skip
        self.waiting = WaitingPops(clock, config.pull.held_pulls_max)
        self.led_since_ms = 0  # by the wall clock
        self.lite: LitePopping
        self._subscription_groups = groups
        self._config = config
        self._was_slave = False  # since this process last took the table over
        self._has_led = False
        # Ordered queues whose reservations were cut to `DOUBTED_MS`, each with the cursor that it
        # had when this broker became the master.
        self._doubted_below: dict[QueueReservations, int] = {}
        # The grants that this broker already had as a slave. Those that it reads only after its
        # promotion were not confirmed, so their pops may have got no response.
        self._confirmed_grants: set[int] | None = None
        self._alarm = Alarm()
        table.attach(self)
        store.arrivals.append(self._handle_arrivals)
        role.on_change.append(self._handle_role_change)
        role.before_pause.append(self.journal.write_if_possible)

    def attach(self, lite: LitePopping) -> None:
        """Call this once, before the broker runs. Lite topics are built on pop."""
        self.lite = lite

    def check_leads(self) -> None:
        """Raise `Refused` unless this broker may change reservations now."""
        self.role.check_master()
        self.journal.check_leads()

    def is_ordered(self, group: str) -> bool:
        config = self._subscription_groups.get(group)
        if config is None:
            return False
        return config.consume_message_orderly or bound_parent(config) is not None

    def _is_fifo(self, topic: str) -> bool:
        """Whether proxies pop this topic in order for every group."""
        config = self.topics.get(topic)
        return config is not None and config.attributes.get(MESSAGE_TYPE) == "FIFO"

    def pop_time(self, queue: QueueReservations | None = None) -> int:
        """Return `popTime` for a response. Acks repeat it, which reveals an earlier master's."""
        return max(self.clock.wall_ms(), self.find_oldest_pop_time(queue))

    def find_oldest_pop_time(self, queue: QueueReservations | None) -> int:
        """Return the earliest current `popTime`. Older ones predate a failover, reset or expiry."""
        if queue is None or queue.lite is None:
            return self.led_since_ms
        return max(self.led_since_ms, queue.lite.opened_ms)

    # -- events -----------------------------------------------------------------------------------

    def note_dirty(self) -> None:
        self.journal.write_soon()

    def note_sooner(self) -> None:
        self._alarm.within(self._seconds_to_expiry())

    def note_ready(self, queue: QueueReservations) -> None:
        self._wake(queue)

    def _handle_arrivals(self, entries: list[Entry]) -> None:
        if self.waiting.lines:
            self.waiting.arrived(entries)
        if not self.table.is_logged:
            self.journal.arrived()

    def _handle_role_change(self) -> None:
        self._was_slave = self._was_slave or not self.role.is_master()
        if not self.role.is_master():
            self._confirmed_grants = None
        elif self._was_slave and self._confirmed_grants is None:
            self._confirmed_grants = set(self.table.grants)
        self.journal.check_soon()
        self.waiting.wake_all()

    def _take_over(self) -> None:
        self.led_since_ms = self.clock.wall_ms() + 1
        for holder in self.table.holders.values():
            holder.until_ms = self.table.now_ms() + NAMED_MS
        self._doubted_below = {}
        if not self._is_planned_start():
            self._shorten_held_reservations()
        self._confirmed_grants = None
        self._was_slave = False
        self._has_led = True
        self.lite.handle_take_over()
        self.waiting.wake_all()

    def _is_planned_start(self) -> bool:
        """Whether the last master wrote all its changes: before a switchover, or a clean stop."""
        if self._was_slave:
            return self.role.pair is not None and self.role.pair.began_by_switchover
        recovered = self.store.recovered
        return not self._has_led and recovered is not None and recovered.clean

    def _may_lack_durable_acks(self) -> bool:
        if self._was_slave:
            return self._config.replication.mode == "async"
        return not self.store.is_sync

    def _shorten_held_reservations(self) -> None:
        """After a crash or a failover, cut holders' reservations to 60 s, or to 5 s if doubted."""
        table = self.table
        now_ms = table.now_ms()
        may_lack_acks = self._may_lack_durable_acks()
        confirmed = self._confirmed_grants  # None unless this broker was a slave before
        for grant in [grant for grant in table.grants.values() if grant.holder]:
            may_be_unsent = confirmed is not None and grant.number not in confirmed
            for queue, reservation in reservations_of(grant):
                is_ordered = self.is_ordered(grant.group) or self._is_fifo(queue.topic)
                is_doubted = (may_lack_acks or may_be_unsent) and is_ordered
                due_ms = now_ms + (DOUBTED_MS if is_doubted else RESTORED_MS)
                if is_doubted:
                    self._doubted_below[queue] = queue.cursor
                if reservation.due_ms > due_ms:
                    # If the cut reservation runs out, the consumer has not failed: it costs no
                    # attempt.
                    table.put(
                        queue,
                        reservation._replace(due_ms=due_ms, state=reservation.state | UNCOUNTED),
                    )

    def note_progress(self, queue: QueueReservations) -> None:
        """After an ack, extend the queue's reservations that were cut to `DOUBTED_MS`.

        The ack shows that their holder did receive the batch, and is working through it.
        """
        if queue not in self._doubted_below:
            return
        cursor = self._doubted_below[queue]
        due_ms = self.table.now_ms() + DOUBTED_MS
        rest = [
            reservation
            for reservation in queue.reservations_from(0)
            if reservation.grant and reservation.offset < cursor
        ]
        for reservation in rest:
            if reservation.due_ms < due_ms:
                self.table.put(queue, reservation._replace(due_ms=due_ms))
        if not rest:
            del self._doubted_below[queue]

    def _wake(self, queue: QueueReservations) -> None:
        if queue.lite is not None:
            self.lite.offer_queue(queue)
        elif self.waiting.lines:
            self.waiting.wake(queue.group, queue.topic)
            self.waiting.wake(queue.group, popped_topic(queue.group, queue.topic))

    def note_ended(self, queue: QueueReservations, ended: int) -> None:
        """After the end of `ended` reservations, wake pops that a limit or an ordered queue held.

        * The broker was at its limit of reservations, and has room again: all pops are woken.
        * The group was at its own limit: its pops of this topic are woken.
        * No reservation blocks the queue any more, and it has messages: those pops are woken too.
        * No reservation blocks a lite topic any more: it is offered to the group's subscribers.
        """
        if 0 < self.limits.leases_max - self.table.count <= ended:
            self.waiting.wake_all()
        if queue.is_dropped:
            return
        if queue.lite is not None:
            # If the first reservation was acknowledged out of order, it is removed next, which
            # calls this again. Until then it would pass for a redelivery, and so give this lite
            # topic priority over all others.
            if not queue.has_running_reservation and not queue.begins_with_early_ack:
                self.lite.offer_queue(queue)
        elif 0 < self.limits.group_leases_max - self.groups[queue.key].count <= ended:
            self._wake(queue)
        elif not queue.has_running_reservation:
            end = self.store.queues.max_offset(queue.topic, queue.queue_id)
            if queue.ready or queue.cursor < end:
                self._wake(queue)

    # -- the tasks --------------------------------------------------------------------------------

    def _seconds_to_expiry(self) -> float:
        table = self.table
        if table.soonest_ms == READY:
            return inf
        return (table.soonest_ms + 1 - table.now_ms()) / 1_000

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read the table, then work until cancelled. Raises `StoreFailed`."""
        self._was_slave = not self.role.is_master()
        async with trio.open_nursery() as nursery:
            await nursery.start(self.waiting.run)
            await nursery.start(self.journal.run)
            task_status.started()
            while True:
                await self._alarm.wait(self._seconds_to_expiry())
                if self._seconds_to_expiry() <= 0.001 and self.table.expire() < EXPIRED_A_STEP:
                    await trio.sleep(EXPIRE_EVERY_S)
